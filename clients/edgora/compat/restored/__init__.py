"""Whole modules of earlier releases that today's code does not need. `modules` gives each its released name."""
