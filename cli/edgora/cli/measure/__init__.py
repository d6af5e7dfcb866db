"""Commands for benchmarks, simulations and chaos runs."""
