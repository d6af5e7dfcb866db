"""Keys, signatures, certificates and sealed envelopes.

The package imports only `wire` and cryptographic libraries, and does no I/O. A new signature or encryption scheme goes
here; the code that stores keys or opens connections does not.

Who said it:

sign      secp256k1 keys and signatures
proof     offline checks of the ledger's certificates and proofs
links     the TLS keys of the links between validators

Who may read it:

keys      the RSA keys of recipients
seal      encrypting a task's input or result for its recipients
results   encrypting a result deterministically; the proof that a server ran a task
"""
