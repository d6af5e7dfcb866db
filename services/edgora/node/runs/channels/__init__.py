"""The packs of channels: how their calls are run, taken from a user, and repeated by an auditor."""
