"""Benchmarks of the whole platform: `edgora bench VERB`.

The benchmarks of allocators and gas are not here, but next to the code that they measure.

The modules behind the verbs:

    spine, load     tasks from end to end: the latency of each stage, and the throughput under a steady load
    ledger          the transactions per second that four nodes order
    recovery        the outage after the primary is killed, and how fast a node catches up
    history         the CPU time and storage that a node needs after many tasks
    growth          scaling with servers and phones; uses `growth_live`, `growth_limits` and `growth_cpu_costs`

Shared modules:

    nodes, etcd     run the measured services as processes
    transactions    builds signed transactions, which `load_generator` sends
    rates           measures the peak throughput and the latency of a service
    profile         breaks CPU time down by cause
    machine         describes the machine that ran the benchmark
"""
