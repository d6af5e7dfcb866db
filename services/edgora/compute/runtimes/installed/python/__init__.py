"""Builds the runtime `python`: CPython as one command for the runtime `wasi`, whose memory is a started interpreter.

build     the steps from the published wheels to that command
sources   the pinned wheels, and how the interpreter and its library are taken out of them
linker    joins shared libraries into one module
main.wat  the entry point, what the C library lacks, and short cuts for small objects
guest     runs inside the interpreter: holds the standard library, and runs a task's script
"""
