"""The runtime `python`: runs the build of `installed.python`, from a snapshot of a task's imports where it can.

runtime   the entry point: finds or takes the snapshot
imported  the runs before and after it, in a worker process
importer  runs inside the interpreter
"""
