"""The runtime `onnx`: ONNX Runtime for WebAssembly, run by the engine of `wasi` without JavaScript.

build      the recipe, with the pinned package
linker     makes the package's module stand alone
sgemm      a faster inner loop for matrix products
runtime    the entry point: finds or loads a model's snapshot, and runs a task from it
snapshots  the snapshots that a server keeps
session    loads a model, and runs it; both in a worker process
image      the memory of a snapshot, as a file that runs map
local      runs a model without a platform
"""
