"""Simulated UEs (user equipment: phones or headsets) that load a platform through the SDK, as real ones would.

Only their radio links and their processors' speed are simulated; tasks and payments are real. This package may import
`client` and the allocator's shared modules, but neither `deploy` nor a paper's package. What one UE does goes into
`equipment`, and what concerns all of them into `fleet`.

A run:

plan            the fleet's settings, and the arrivals and positions drawn from them
workload        a task's input, and the check of its result
own_tasks       the same for a user's own kernel or program
fleet           runs all UEs: the entry point
records         what a run returns

One UE:

equipment       sends a task and follows it to its end
jobs            its own side of a workload's task
calls           its channels, for the workloads that have them
radio           the radio link, as an HTTP transport that delays
roaming         the same in a city that moves: handover and batteries
device          the UE's own processor

The papers' policies in a live fleet:

replanning      requests a new allocation plan whenever one is due
offloading      splits a task between a server and the UE, as the plan says
miner           a mining UE, which offloads or keeps each hash puzzle
paper_activity  summarises what each paper's policy has done
positions       reports that summary and the UEs' positions, for the web page
"""
