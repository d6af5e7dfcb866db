"""Runtimes that are installed, not shipped: each build of one is a single module for the engine of `wasi`.

builds     what a build and a recipe are, and the build that validators converge on
recipes    the recipe of each runtime
folder     where a machine keeps builds and their machine code
installer  downloads what a recipe needs, and builds
in_use     the builds that one server runs tasks with
python/    builds the runtime `python`
onnx/      builds the runtime `onnx`

Another such runtime needs its name in `wire.tasks.runtimes.INSTALLED` and its recipe in `recipes`.
"""
