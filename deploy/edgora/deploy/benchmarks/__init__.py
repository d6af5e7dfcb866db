"""Benchmarks of the whole platform: `edgora bench VERB`. Those of allocators and gas stand beside what they measure.

One module for each verb:

spine, load     tasks from end to end: the time of each stage, and the rate under a steady load
ledger          transactions that four nodes order in a second
recovery        the gap when the primary is killed, and how fast a node catches up
history         what a node's work costs after many tasks
growth          more servers and phones; `growth_live`, `growth_parts` and `growth_prices` are its parts

What they share:

nodes, etcd     the services that are measured, as processes
transactions    signed transactions, which `load_generator` sends
rates           the search for a service's best rate
profile         where processor time went
machine         what it all ran on
"""
