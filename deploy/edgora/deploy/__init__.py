"""Starts, operates and measures a platform: nodes, chain, allocators and web page together.

This package chooses the adapters and wires the parts together. It may import every package but `edgora.cli`, whose
commands call it. A new way to run or operate a platform goes here, and its command line into `edgora.cli`.

Describing a deployment:

scenario      the TOML file that describes it
run_folder    the keys and the genesis document that are made from a scenario, and the folder that keeps them
stakes        the stake that the genesis document requires of each server
chain         starts a development chain, funds the accounts and deploys the contract

Running it in one process:

embedded      the whole platform in this process
demo          `edgora demo`: that platform under load from simulated UEs
faults        kills, pauses and cuts its nodes, or makes them lie
web_server    uvicorn inside a running event loop
phones        access from phones on the local network, also for `edgora up`

Running it as processes:

processes     `edgora up`: chain, Redis, nodes, allocators and web page on this machine
supervise     starts, restarts and stops child processes
folder_lock   allows only one `edgora up` in a run folder
link_relays   relays between the nodes, to cut or delay their links

Operating a consortium on several hosts:

founding      each member generates its own keys, and all sign the genesis document
addresses     checks of the members' addresses, and default listen addresses
membership    changes the validators
upgrade       switches to newer rules
approvals     signs and submits the approvals of both, and the voucher for the reward pool
doctor        checks whether a machine can run a node

Measuring:

reports       the report of a run
experiment    platform runs as the pieces of an experiment
live_figures  measures a paper's figure on a platform
live_points   the runs behind each such figure
benchmarks    `edgora bench`
chaos         `edgora chaos`
"""
