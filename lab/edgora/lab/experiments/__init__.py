"""Sweeps over runs of a platform, and the papers' figures measured on one."""
