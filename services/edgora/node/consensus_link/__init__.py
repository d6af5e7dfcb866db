"""The Unix socket between the two halves of a node: what travels on it, and both of its ends (ledger.md 1).

Either half asks the other. Questions have numbers and are answered in any order. Transactions that come in one turn of
the loop travel together.

Only this node's own user may open the socket (mode 0600). So the consensus half does not check again the signatures
that the API half has checked.

If the consensus process restarts, the API half connects again. Requests that were under way fail: their outcome is
unknown.
"""

from edgora.node.consensus_link.api_end import SocketConsensus
from edgora.node.consensus_link.consensus_end import ConsensusSocket
from edgora.node.consensus_link.frames import (
    FROM_API,
    Answer,
    Asked,
    AskStatus,
    Call,
    Message,
    Serve,
    Stored,
    Submit,
    read_frame,
    write_frame,
)
from edgora.node.local_consensus import LocalConsensus

__all__ = [
    "FROM_API",
    "Answer",
    "AskStatus",
    "Asked",
    "Call",
    "CallAnswer",
    "ConsensusSocket",
    "FromApi",
    "FromConsensus",
    "LocalConsensus",
    "Serve",
    "SocketConsensus",
    "StatusIs",
    "Stored",
    "Submit",
    "SubmitAnswer",
    "read_frame",
    "write_frame",
]


CallAnswer = SubmitAnswer = StatusIs = Answer  # released names
FromApi = FromConsensus = Message  # released names
