"""The Unix socket between the two halves of a node: its messages and both of its ends (ledger.md 1).

The consensus process orders and stores blocks; the API process follows them and serves clients. Either half can send requests
to the other. Requests have ids, and answers may come in any order. Transactions that are submitted in the same
iteration of the event loop are batched.

Only the user who runs the node can open the socket (mode 0600). The consensus process therefore trusts the signature
checks of the API process.

If the consensus process restarts, the API process reconnects. Pending requests fail, and their outcome is unknown.
"""

from edgora.node.consensus.link.api_end import SocketConsensus
from edgora.node.consensus.link.consensus_end import ConsensusSocket
from edgora.node.consensus.link.frames import (
    Answer,
    Asked,
    AskStatus,
    Call,
    Serve,
    Stored,
    Submit,
    read_frame,
    write_frame,
)
from edgora.node.consensus.local_consensus import LocalConsensus

__all__ = [
    "Answer",
    "AskStatus",
    "Asked",
    "Call",
    "ConsensusSocket",
    "LocalConsensus",
    "Serve",
    "SocketConsensus",
    "Stored",
    "Submit",
    "read_frame",
    "write_frame",
]
