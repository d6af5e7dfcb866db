"""Benchmarks of real work, each beside the same work done without a platform.

programs    C programs natively, in the sandbox and from end to end; small tasks beside heavy ones
calls       Python functions and maps, beside Dask
distance    tasks and channels of a user who is near one of four distant servers
models      neural networks in both runtimes, beside onnxruntime
journal     a start and a call with a long journal, beside an empty one

The parts of `programs`:

c_programs  compiles the sources in `c`
file_rate   the time and the memory that a large file takes
"""
