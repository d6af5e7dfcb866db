"""Keys, signatures, certificates and sealed envelopes. This package does no I/O."""
