"""Work rounds: reputation, grants of hash power, the race, and its reward (market.md 11)."""
