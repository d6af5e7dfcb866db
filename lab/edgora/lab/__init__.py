"""The laboratory: what shows, measures and attacks the platform. No service imports it.

The three simulators run in virtual time, and are named for what they examine:

protocol_sim  the ledger's and the market's cores, under faults of network, disks and validators: `edgora sim`
platform_sim  the nodes' and the SDK's own code, on simulated links: tests, and the search for cheats
policy_sim    the real market and policies, with modelled servers and phones: `edgora experiment --time virtual`

demo          `edgora demo`: a platform in one process, with simulated devices and a report
experiments   sweeps over runs of a platform, and the papers' figures measured on one
benchmarks    `edgora bench`
chaos         `edgora chaos`: faults in a platform of real processes
cheats        the search for ways of cheating that pay

machine       the machine that ran a measurement, and its speed
wallets       wallets for many users
"""
