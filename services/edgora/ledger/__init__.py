"""The ledger: PBFT as a state machine without I/O (ledger.md). Start reading at `replica`.

The package imports only `wire` and `crypto`, and has no clock, socket, file, thread or randomness. A part of the
protocol is a module of functions over `ReplicaState`, which they call `core`. For a new message, add its handler to the
module of its part, its data to `state`, and its dispatch to `replica`.

replica       the entry point: one input in, its effects out
effects       the types of those inputs and effects
config        validators and protocol parameters
state         everything that a replica keeps between steps
status        the types of a replica's status
waiting       that status, and the reason why the replica waits

Agreement:

normal_case   PRE_PREPARE, PREPARE and COMMIT within a view
proposing     when and what the primary proposes
views         view changes
timers        when a replica suspects the primary
quorum        counting votes; building and checking certificates
evidence      proof that a validator contradicted itself
blocks        the blocks and certificates in memory
chain         committing and executing certified blocks
checkpoints   stable checkpoints, and dropping what they replace

Transactions and their results:

pool          the transactions that wait to be ordered
gossip        broadcasting them
executor      running a block against the application
mirror        an executor that copies another's results
state_tree    the state as a Merkle tree
proofs        proofs of transactions, receipts and state values

Starting and catching up:

boot          starting from a snapshot and the log
first_start   whether a validator without a log may vote
sync          fetching missed blocks; resending missed votes
transfer      fetching a snapshot
wal, crc32c   the format and the checksum of the write-ahead log
snapshot      the format of a snapshot file

Changing the validators and the rules:

members       deciding on the next validator set
epochs        moving a replica to that set
other_epochs  messages from other epochs and from non-validators
upgrades      deciding on the next version of the rules
"""
