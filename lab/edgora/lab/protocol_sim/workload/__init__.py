"""What a simulated ledger is asked to do, and the checks on what its clients were told."""
