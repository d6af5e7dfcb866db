"""Lets calls that wait together travel together, in one shared task (`wire.tasks.shares`).

Every call is a map of one item, with its own limits, budget and repeats. Only its first attempt can be a share. `calls`
decides who travels with whom, and `task` is the map that runs a shared task.
"""
