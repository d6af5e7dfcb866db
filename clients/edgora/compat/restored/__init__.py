"""Whole modules of earlier releases that today's code does not need. `modules` or a shim gives each its name."""
