"""Ways to put the product to the test: generated requests, damaged files, other peers and planted bugs."""
