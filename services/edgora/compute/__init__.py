"""Runs untrusted WASM modules deterministically and meters them. No other package uses the WASM engine directly.

Code that needs wasmtime belongs here. It may import `wire`, where `wire.tasks.module` defines which modules are
accepted, and knows nothing of the ledger, the market or the node. Import from the modules: this file imports nothing.

Running:

sandbox     the entry point: checks, compiles and runs a module
execution   one run, the ways in which it can end, and the fuel that each is charged
limits      the limits and the result of a run
wasi        the host functions that a module can call
watchdog    interrupts a run that takes too long

Compiling:

engine      the engine's configuration; validation and compilation to machine code
compiler    compilation of an untrusted module, in a child process with limits
cache       caches the machine code

Speed:

meter       measures a server's speed, and converts fuel to time
worst_case  the slowest known modules, on which that speed is measured

`kernels/` holds the sources of the bundled modules.
"""
