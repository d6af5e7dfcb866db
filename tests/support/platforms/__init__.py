"""Platforms and parts of them to test against, and ways to ask them and wait for them."""
