"""What follows from committed blocks: the state and its proofs, the validator set, the version of the rules."""
