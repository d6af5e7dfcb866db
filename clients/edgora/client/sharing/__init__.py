"""Lets calls that wait together travel together, in one shared task (`wire.tasks.shares`).

Every call is a map of one item, with its own limits, budget and repeats. Only its first attempt can be a share. `lines`
decides who travels with whom, `task` is the map that runs a shared task, and `calls` connects the two with each call.
"""
