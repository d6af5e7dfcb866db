"""Runtimes and machines that only some tests ask for."""
