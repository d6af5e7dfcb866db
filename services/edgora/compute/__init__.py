"""Runs untrusted WASM modules deterministically and meters them. No other package uses the WASM engine directly.

    limits.py                   the limits and the result of a run
    wasi.py                     the host functions that a module can call
    engine.py, compiler.py      compile modules to machine code
    cache.py                    caches the machine code
    execution.py, sandbox.py    run a module
    watchdog.py                 interrupts a run that takes too long
    meter.py                    converts fuel to time
    kernels/                    the sources of the bundled modules

`wire.module` defines which modules are accepted. Import from the submodules: this file imports nothing.
"""
