"""The keys that a device holds, and the consortium's keys against which it verifies what nodes say."""
