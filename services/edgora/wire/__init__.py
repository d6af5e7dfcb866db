"""Definitions that processes must agree on, to the byte: units, hashes, structures, encodings, errors, REST bodies.

Every other package may import this one. It holds no keys, uses no clock or randomness, and does no I/O apart from
loading the bundled kernels. A new structure goes beside those of its protocol. Never reorder or retype the fields of an
existing one: they are hashed, signed and stored.

Foundations:

units            wei, fuel, digests and other typed values
codec            canonical MessagePack
hashing          keccak-256 and Merkle trees
eip712           digests of typed structures, for signing
errors           the errors that callers see; `problems` converts them to and from HTTP
codes            receipt codes and their sentences
reasons          the sentences for why something waits, ended or was chosen
versions         the versions of the execution rules

The consortium:

genesis          the document that it starts from
member_document  what a founder contributes to that document
key_document     a server's URLs and public keys
members          the validators of an epoch, and the handover to the next

The ledger:

ledger           transactions, blocks, votes, receipts and their proofs
application      the interface of what the ledger replicates
pbft             consensus messages; `view_change`, `evidence` and `transfer` define further ones
wal_records      a replica's write-ahead log
state_proof      proofs of state values; `state_records` has the values that clients read

The market:

market           offers and transaction payloads
market_params    its parameters; `gas` adds the price of settling
round_instance   the input of an allocation round
market_events    what it emits; `round_events` has the events of allocation rounds
work             the proof-of-work race to publish a batch

The contract on the chain:

facts            its events, as validators attest them
settlement       batches of payments
contract_calls   ledger proofs as call arguments
region           clones of a shared contract

Tasks and APIs:

module           which WASM modules may run; `wasi` lists what they may import
kernels          the bundled modules
inputs           the plaintext of an input and of a run log
peer             requests between servers
rest             the bodies of the REST API

Text from and for users:

coins            amounts and addresses
text             text and TOML files
extras           the command that installs optional libraries
"""
