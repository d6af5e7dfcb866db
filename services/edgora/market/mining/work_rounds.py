"""Work rounds: a proof-of-work race for the first turn to publish the next batch (market.md 11).

A batch of payments freezes when the ledger fixes its content. To publish it is to send it to the chain.

A round opens when a batch freezes, unless a round is already open. It ends with the first valid proof in ledger order,
and the winner may publish the next batch that freezes. No batch waits for a winner: without one, the validators take
turns as usual. A proof is valid if both of these hold:

    digest(round, previous winner's proof, batch, server, nonce) < base x grant
    nonce <= tries_per_s x seconds since the round opened

`base` is the target for a hash power of 1, and `grant` is the server's hash power (see `grants`).

The second rule gives all miners the same hash rate. Without it, faster hardware would win more often.
"""

from msgspec.structs import replace

from edgora.market.mining import grants
from edgora.market.mining.reputation import miner_of
from edgora.market.model.execution import Execution
from edgora.market.model.rules import Refusal, ceil_div, require
from edgora.market.model.work_records import Publisher, WorkRound
from edgora.wire.encoding.codec import to_u96, to_u128
from edgora.wire.market.transactions import Code
from edgora.wire.market.work import BatchPublisher, WorkOrphaned, WorkParams, WorkPayload, WorkRoundOpened, WorkWon

RETARGET_ROUNDS = 64
"""The number of rounds between two adjustments of the base target."""
_MAX_TARGET = 2**256 - 1
_MAX_RETARGET_FACTOR = 4
"""One adjustment changes the base target by at most this factor."""


# ---- targets ---------------------------------------------------------------------------------------------------------


def initial_base_target(params: WorkParams, miner_count: int) -> int:
    """The base target with which a round takes `pace_ms` on average if the whole hash power budget is in use."""
    tries = grants.power_budget(params, miner_count) * params.tries_per_s * params.pace_ms // 1_000
    return _MAX_TARGET // max(tries, params.greatest)  # base x the greatest grant must fit 256 bits


def adjusted_base_target(params: WorkParams, base: int, spent_ms: int) -> int:
    """The next base target, given that the last RETARGET_ROUNDS rounds took `spent_ms` in total."""
    expected_ms = RETARGET_ROUNDS * params.pace_ms
    clamped_ms = min(max(spent_ms, expected_ms // _MAX_RETARGET_FACTOR), expected_ms * _MAX_RETARGET_FACTOR)
    return min(base * clamped_ms // expected_ms, _MAX_TARGET // params.greatest)


def target(round_: WorkRound, server: int) -> int:
    """The number that the server's proof must be below; 0 if the server has no grant."""
    return int.from_bytes(round_.base_target, "big") * dict(round_.grants).get(server, 0)


def earliest_proof_ms(params: WorkParams, round_: WorkRound, nonce: int) -> int:
    """The earliest ledger time at which a proof with this nonce is valid."""
    return round_.opened_ms + ceil_div(1_000 * nonce, params.tries_per_s)


# ---- proofs ----------------------------------------------------------------------------------------------------------


def file_proof(execution: Execution, server: int, proof: WorkPayload, *, dry: bool) -> None:
    """Execute WORK: the first valid proof wins the round. With `dry`, only check the proof.

    Raises Refusal for every other proof. A valid proof that comes after the winner's is also counted as an orphan.
    """
    params = execution.work_params
    round_ = execution.state.work_round
    if params is None or round_ is None:
        raise Refusal(Code.NO_WORK_ROUND)
    claimed = (proof.round, proof.previous, proof.batch, proof.server)
    require(claimed == (round_.number, round_.previous, round_.batch, server), Code.WRONG_WORK_ROUND, round_.number)
    require(server != round_.winner and server not in round_.orphans, Code.WORK_GIVEN, server, round_.number)
    own_target = target(round_, server)
    require(own_target > 0, Code.NO_GRANT, server, round_.number)
    wait_ms = earliest_proof_ms(params, round_, proof.nonce) - execution.now_ms
    require(wait_ms <= 0, Code.TOO_MANY_HASHES, proof.nonce, wait_ms)
    digest = proof.digest
    require(int.from_bytes(digest, "big") < own_target, Code.WORK_WEAK, dict(round_.grants)[server])
    miner = miner_of(execution, server)
    if round_.winner is not None:
        if not dry:
            execution.state.work_round = replace(round_, orphans=(*round_.orphans, server))
            execution.state.miners.put(server, miner._replace(orphans=miner.orphans + 1))
            execution.emit(WorkOrphaned(round_.number, server, round_.winner))
        raise Refusal(Code.WORK_ORPHANED, round_.winner, round_.number)
    if dry:
        return
    took_ms = max(execution.now_ms - round_.opened_ms, 1)
    execution.state.work_round = replace(round_, winner=server, proof=digest, spent_ms=round_.spent_ms + took_ms)
    execution.state.miners.put(server, miner._replace(wins=miner.wins + 1))
    execution.emit(WorkWon(round_.number, server, proof.nonce, digest, took_ms))


# ---- batches ---------------------------------------------------------------------------------------------------------


def next_publisher(execution: Execution) -> int | None:
    """The server with the first turn to publish the next batch: the newest round's winner, if still a validator."""
    round_ = execution.state.work_round
    winner = None if round_ is None or not execution.has_work_rounds else round_.winner
    return winner if winner is not None and execution.validator_index(winner) is not None else None


def on_batch_frozen(execution: Execution, batch_id: int, batch_hash: bytes, reward_wei: int) -> None:
    """Make the last winner the publisher of the batch that just froze. Open the next round, unless one is open."""
    params = execution.work_params
    last_round = execution.state.work_round
    if params is None or not execution.has_work_rounds:
        return
    winner = next_publisher(execution)
    if winner is not None and last_round is not None:
        execution.state.publisher = Publisher(batch_id, winner, last_round.number, to_u96(reward_wei))
        miner = miner_of(execution, winner)
        execution.state.miners.put(winner, miner._replace(published=miner.published + 1))
        execution.emit(BatchPublisher(batch_id, winner, last_round.number, to_u96(reward_wei)))
    if last_round is None or last_round.winner is not None:
        _open_round(execution, params, batch_hash)


def _open_round(execution: Execution, params: WorkParams, batch_hash: bytes) -> None:
    miners = grants.eligible_miners(execution)
    last_round = execution.state.work_round
    chosen = grants.choose(execution, params, miners)
    if last_round is None:
        number = 1
        previous_proof = bytes(execution.genesis_id)
        spent_ms = 0
        base = initial_base_target(params, len(miners))
    else:
        number = last_round.number + 1
        previous_proof = last_round.proof
        spent_ms = last_round.spent_ms
        base = int.from_bytes(last_round.base_target, "big")
        if last_round.number % RETARGET_ROUNDS == 0:
            base = adjusted_base_target(params, base, spent_ms)
            spent_ms = 0
    encoded_base = base.to_bytes(32, "big")
    execution.state.work_round = WorkRound(
        number, execution.now_ms, previous_proof, batch_hash, encoded_base, chosen.grants, miners, spent_ms
    )
    execution.emit(
        WorkRoundOpened(
            number,
            previous_proof,
            batch_hash,
            encoded_base,
            chosen.grants,
            chosen.proposer,
            chosen.policy,
            to_u128(chosen.score),
            miners,
        )
    )
