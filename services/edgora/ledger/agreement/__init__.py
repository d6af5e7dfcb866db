"""PBFT itself: proposing, voting, committing, checkpoints and view changes."""
