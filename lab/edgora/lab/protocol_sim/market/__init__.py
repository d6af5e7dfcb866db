"""The market under simulated servers and devices, with the invariants and second implementations that judge it."""
