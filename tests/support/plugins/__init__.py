"""How pytest runs our tests: tiers, time limits, sizes, reports for CI, and the search for leaks."""
