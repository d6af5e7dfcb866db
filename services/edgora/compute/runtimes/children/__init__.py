"""The child processes in which runtimes run tasks.

process   starts one, waits for it and ends it
channel   the messages between it and its parent
seccomp   assembles and installs the filter that confines it
system    what it and its parent need of the C library

All but `process` use the standard library alone and import each other relatively, because an environment's warm process
has no package `edgora`.
"""
