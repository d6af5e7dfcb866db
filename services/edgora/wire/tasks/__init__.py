"""A task's own bytes: its module, its input and result, and how servers ask each other for them."""
