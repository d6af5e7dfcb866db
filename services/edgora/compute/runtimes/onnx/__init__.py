"""The runtime `onnx`: runs models with the build of `installed.onnx`, in the engine of `wasi`.

runtime    the entry point: finds or loads a model's snapshot, and runs a task from it
session    loads a model, and runs it; both in a worker process
"""
