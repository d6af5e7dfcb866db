"""Looking after a consortium: checking a machine, changing validators, upgrading the rules."""
