"""Where computations run: threads for tasks, and processes or a Ray cluster for experiments."""
