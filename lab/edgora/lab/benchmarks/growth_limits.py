"""How allocation time and gas scale, and where they reach their limits (`edgora bench growth`)."""

import time
from collections.abc import Callable, Sequence
from random import Random

import msgspec

from edgora.allocator.goals.growth import log_log_slope
from edgora.allocator.live import propose
from edgora.allocator.policies import live_policy
from edgora.market.model import rules
from edgora.market.tasks import rounds
from edgora.wire.chain.settlement import Line, Payload, Section, ServerRow, fits, payload_gas
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market.transactions import LiveServer, MarketParams, OpenTask, RoundInstance

_ROUNDS = ((16, 4), (32, 8), (64, 16), (128, 32), (256, 64))
"""The measured round sizes, as (tasks, servers). The last is the largest round that the ledger accepts."""
_BATCH_SIZES = (1, 10, 100, 1_000)
"""The measured batch sizes, in tasks."""
_POLICY = "greedy-global"
"""The policy that a server uses unless its scenario names another."""
_BATCH_SERVERS = 4
"""The number of servers in a measured batch."""


class ScalingCurve(msgspec.Struct, kw_only=True):
    """How one quantity (`what`) scales with one size (`against`)."""

    what: str
    against: str
    points: list[tuple[int, float]]
    """Pairs of size and measured value."""
    exponent: float | None
    """The fitted k in value ~ size^k. Null if there are too few points."""
    gives_out: str
    """A sentence that says at which size this part reaches a limit, and which limit."""


def fit_exponent(points: Sequence[tuple[int, float]]) -> float | None:
    """Fit value ~ size^k to the points with a positive value. Return k, or None for fewer than two such points."""
    return log_log_slope([(size, value) for size, value in points if value > 0])


def allocation_scaling() -> list[ScalingCurve]:
    """Measure the CPU time of a round for the greedy plan that every replica computes, and for the default policy."""
    params = MarketParams()
    policy = live_policy(_POLICY)

    def run_policy(instance: RoundInstance) -> None:
        propose(instance, policy, params.solve_ms / 1000, floor_bps=0)  # 0: a plan worse than greedy is accepted too

    def run_greedy(instance: RoundInstance) -> None:
        cache = rounds.build_round_cache(instance)
        rules.is_unbeatable(cache.table, cache.greedy)  # timed too: replicas run this check when a round opens

    return [
        _time_rounds("the ledger's own greedy plan, ms", run_greedy, params.proposal_ms, "a round takes proposals"),
        _time_rounds(f"the policy {_POLICY}, ms", run_policy, params.solve_ms, "an allocator has"),
    ]


def _time_rounds(what: str, solve: Callable[[RoundInstance], None], limit_ms: int, limit_text: str) -> ScalingCurve:
    """Time `solve` for each round size, and extrapolate the size at which it would take `limit_ms`.

    `limit_text` completes the phrase "the N ms that ...".
    """
    points = []
    for tasks, servers in _ROUNDS:
        instance = _build_round(tasks, servers)
        solve(instance)  # warm-up
        began = time.process_time()
        solve(instance)
        points.append((tasks * servers, round(1000 * (time.process_time() - began), 2)))
    exponent = fit_exponent(points[1:])  # the fit leaves out the smallest round
    max_size, last_ms = points[-1]
    limit_size = max_size * (limit_ms / last_ms) ** (1 / exponent) if exponent else max_size
    return ScalingCurve(
        what=what,
        against="tasks x servers",
        points=points,
        exponent=exponent,
        gives_out=f"at {limit_size:,.0f} it would take the {limit_ms} ms that {limit_text}; a round has {max_size:,} at most",
    )


def _build_round(tasks: int, servers: int) -> RoundInstance:
    """Build a round in which all tasks compete for the cheaper servers, which have room for only some of them.

    The other values are arbitrary, and no deadline is ever near.
    """
    rng = Random(tasks)
    return RoundInstance(
        round=1,
        now_ms=0,
        slack_ms=0,
        tasks=tuple(
            OpenTask(
                offer_id=keccak(b"%d" % j),
                ue=keccak(b"%d" % j)[:20],
                source=rng.randrange(servers),
                fuel_limit=rng.randint(10**6, 10**8),
                price=rng.randint(30, 100),
                input_octets=4_096,
                output_octets=4_096,
                desired_ms=1_000,
                deadline_ms=2**40,
                excluded=(),
            )
            for j in range(tasks)
        ),
        servers=tuple(
            LiveServer(
                id=i,
                speed=4 * 10**6,
                capacity=10**9,
                slots=4,
                ask=rng.randint(10, 40),
                uplink=10**7,
                forward=1_000,
                credit=10**9,
                used=0,
            )
            for i in range(servers)
        ),
    )


def gas_scaling() -> ScalingCurve:
    """Compute the gas per task for growing batches, with the ledger's own gas model. Each task has a different user.

    `edgora gas` measures the same on a chain.
    """
    points = [(tasks, round(payload_gas(_build_batch(tasks)) / tasks)) for tasks in _BATCH_SIZES]
    low, high = 1, 2**20  # bisect: `low` tasks fit into one batch, and `high` tasks do not
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (middle, high) if fits(_build_batch(middle)) else (low, middle)
    return ScalingCurve(
        what="gas of a task",
        against="tasks paid together",
        points=[(tasks, float(value)) for tasks, value in points],
        exponent=fit_exponent(points),
        gives_out=f"{high:,} need more than 14 M gas or 120 KiB, so they are paid in two batches",
    )


def _build_batch(tasks: int) -> Payload:
    """Build a batch of placeholders, with one task in each user's section."""
    line = Line(receiver=0, executor=1, fuel=10**7, price=20)
    section = Section(signature=bytes(65), cap=1, valid_until=1, lines=(line,))
    rows = tuple(ServerRow(i, desired_ms=1, actual_ms=1) for i in range(_BATCH_SERVERS))
    return Payload(rows, (section,) * tasks)
