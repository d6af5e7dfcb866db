"""Commands for setting up, running, loading and breaking a platform."""
