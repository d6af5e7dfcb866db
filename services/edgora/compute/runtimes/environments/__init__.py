"""Runs strangers' Python natively, with the packages of a lock file (functions.md).

A node holds keys, so it only talks to a service of another user. That service has one warm process, which has imported
the packages and never sees a task. The warm process forks a child for each task.

lock       what a lock file pins
folder     the environments of a machine, and how one is installed
runtime    one task, as the node sees it
messages   what the node and the service say to each other
service    takes tasks from a socket
warm       the warm process, as the service sees it
child      watches one task's process, and keeps it to its limits
sleep      how long that process sleeps
threads    how many threads it may start, and whether they are blocked
memory     how much memory it holds
scratch    a task's files
paths      lets its compiled code find them by their absolute paths
guest/     what runs in the warm process and in its children
"""
