"""How fast many servers would be: a run without faults in which work takes processor time."""
