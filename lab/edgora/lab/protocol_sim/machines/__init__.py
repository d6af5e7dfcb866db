"""Simulated machines, their disks and network, the faults that strike them, and the checks on each step."""
