"""Benchmarks of the whole platform: `edgora bench VERB`.

A benchmark starts what it measures, and returns a Struct whose field names are the keys of the verb's JSON output.
Their annotations have the headings of its tables, for the terminal and the manual: see `cli.measure.tables`.
A new one gets a module here, and a verb in `cli.measure.bench`. Any package but `cli` and `testing` may be
imported. The benchmarks of allocators and gas are not here, but next to the code that they measure.

The verbs:

spine             tasks from end to end: the latency of each stage
load              `spine --clients`: the throughput and CPU time of tasks under a steady load
work              `programs`, `calls`, `distance` and `models`
ledger            the transactions per second that four nodes order
recovery          the outage after the primary is killed, and how fast a node catches up
history           the CPU time and storage that a node needs after many tasks
retention         whether an idle platform grows, and a busy one stays within its limit
growth            scaling with servers and phones, live and simulated
virtual           the tasks a second and the memory of runs in virtual time

The parts of `growth`:

growth_live       live consortia of any size in one process
growth_cpu_costs  the CPU cost of each operation, which the performance simulation needs
growth_limits     how allocation time and gas scale

Shared by the benchmarks:

etcd              an etcd cluster as a baseline, and writes to it
transactions      signed no-op transactions as writes to the ledger
load_generator    sends prebuilt HTTP requests and times the replies
rates             the peak throughput and the latency of one kind of writes
profile           CPU time by cause
"""
