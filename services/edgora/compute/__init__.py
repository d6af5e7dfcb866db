"""Runs untrusted WASM modules deterministically and meters them. No other package uses the WASM engine directly.

Code that needs wasmtime belongs here. It may import `wire`, where `wire.tasks.module` defines which modules are
accepted, and knows nothing of the ledger, the market or the node. Import from the modules: this file imports nothing.

sandbox     the entry point: checks, compiles and runs a module
runtimes/   each runtime, in a folder of its own
generations what differs between the generations of engines, and their ids
portable    makes a module end alike on all processors, with `counted_stack`
rewriting   reads and writes a module's sections and instructions
limits      the limits, the progress and the result of a run
stop        ends a run from another thread
priority    lets short runs go before long ones
native      the parts of wasmtime's C API that its Python package lacks
processor   names this processor's instruction set
meter       measures a server's speed, and converts fuel to time
worst_case  the slowest known modules

`local_model` runs a model without a platform. `kernels/` builds the bundled modules.
"""
