"""The runtime `wasi`: ordinary programs, with files, virtual time and large limits.

runtime      the entry point: checks, compiles and runs a module, in this thread or in a worker
engine       the engine's configuration and id
instrument   rewrites a module so that the host grows its memory
compiler     compiles a module to a file, in a child process
code_cache   the folder of machine code
execution    one run, and the ways in which it can end
costs        the fuel that host calls are charged
host         the functions of WASI preview 1
file_system  the tree of files that a program sees
buffers      serves small reads and writes without a host call
trace        the digest of what a run wrote
snapshot     runs the steps that build an installed runtime
snapshots    the snapshots of models and imports that a server keeps
image        the memory of one, as a file that runs map
speed        measures a core on ordinary code
worker       the processes in which long runs go on
"""
