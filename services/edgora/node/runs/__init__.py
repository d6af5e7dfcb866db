"""Computing tasks, as their executor or as an auditor."""
