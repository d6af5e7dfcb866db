"""The classic runtime: kernels and small modules. `wasi` builds on its engine's settings.

runtime     the entry point
execution   one run, the ways in which it can end, and the fuel that each is charged
wasi        the host functions that a module can call
watchdog    interrupts a run that takes too long
engine      the engine's configuration; validation and compilation to machine code
compiler    compilation of an untrusted module, in a child process with limits
cache       caches the machine code
"""
