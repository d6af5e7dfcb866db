"""Runs untrusted WASM modules deterministically and meters them. No other package uses the WASM engine directly.

Code that needs wasmtime belongs here. It may import `wire`, where `wire.tasks.module` defines which modules are
accepted, and knows nothing of the ledger, the market or the node. Import from the modules: this file imports nothing.

For all runtimes:

sandbox     the entry point: checks, compiles and runs a module
runtimes    what a runtime is, and the ids of this server's engines
generations what differs between the generations of engines, and their ids
limits      the limits, the progress and the result of a run
stop        ends a run from another thread
priority    lets short runs go before long ones
native      the parts of wasmtime's C API that its Python package lacks
meter       measures a server's speed, and converts fuel to time
worst_case  the slowest known modules

The classic runtime:

classic     its entry point
execution   one run, the ways in which it can end, and the fuel that each is charged
wasi        the host functions that a module can call
watchdog    interrupts a run that takes too long
engine      the engine's configuration; validation and compilation to machine code
compiler    compilation of an untrusted module, in a child process with limits
cache       caches the machine code

`wasi_runtime/` is the runtime `wasi`. `installed/` builds, keeps and runs the runtimes on top of it, `python`
and `onnx`. `onnx_runtime/` runs models with the latter, and `local_model` does so without a platform.
`own_models/` runs the operator's own models natively. `kernels/` builds the bundled modules.
"""
