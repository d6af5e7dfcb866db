"""Whether a replica makes progress: its timers, its status, and the reason why it waits."""
