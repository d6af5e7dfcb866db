"""Builds the runtime `onnx`: ONNX Runtime for WebAssembly, without JavaScript. `compute.runtimes.onnx` runs it.

build   the recipe, with the pinned package
linker  makes the package's module stand alone
sgemm   a faster inner loop for matrix products
"""
