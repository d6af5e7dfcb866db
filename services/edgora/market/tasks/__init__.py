"""A task from its offer to its end: checks, rounds of allocation, and state transitions."""
