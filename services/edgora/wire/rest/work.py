"""REST resources of work rounds: /v1/work. `wire.rest` lists the routes.

A work round is a proof-of-work race for the first turn to publish a batch, a set of tasks that the chain pays together.
A grant is the hash power that a server has in the round.
"""

from dataclasses import dataclass

from edgora.wire.rest.shapes import Hex32, ReasonBody, Wei


@dataclass(frozen=True, slots=True, kw_only=True)
class Miner:
    """A server's record in the work rounds."""

    server: int
    reputation: float
    """From 0 up to the best reputation, which is 1 unless the consortium has set another `best_ppm`."""
    power: int
    """The server's hash power in the newest round."""
    limit: int
    """The most hash power that the server's current reputation allows."""
    wins: int
    orphans: int
    """The number of valid proofs that arrived after the winner's."""
    published: int
    """The number of batches for which the server had the first turn to publish."""
    reward: Wei
    reasons: list[ReasonBody]
    """How the server's latest tasks affected its reputation, newest last."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Grant:
    server: int
    power: int


@dataclass(frozen=True, slots=True, kw_only=True)
class GrantsProposal:
    """A valid proposal of grants for the round. The best score wins."""

    validator: int
    policy: str
    score: Wei
    """Sum of hash power x reputation in millionths, as a decimal string."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkRound:
    """One race for the right to publish a batch."""

    round: int
    opened_height: int
    opened_ms: int
    batch_hash: Hex32
    """The hash of the batch that opened the round."""
    previous: Hex32
    """The winning proof of the previous round."""
    target: Hex32
    """The proof-of-work target for a hash power of 1."""
    grants: list[Grant]
    policy: str
    """The policy that chose the grants. "proportional" is the built-in one."""
    proposer: int | None
    """The validator that proposed the grants. Null if the built-in grants apply."""
    proposals: list[GrantsProposal]
    winner: int | None
    """Null while the round is open."""
    nonce: int | None
    proof: Hex32 | None
    took_ms: int | None
    orphans: list[int]
    """The servers whose valid proofs arrived after the winner's."""
    published: int | None
    """The batch for which the winner had the first turn to publish. Null until that batch's tasks are fixed."""
    reward: Wei | None


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkPage:
    """Work rounds, newest first, and all miners. Both lists are empty in a consortium without work rounds."""

    miners: list[Miner]
    items: list[WorkRound]
    cursor: str | None
