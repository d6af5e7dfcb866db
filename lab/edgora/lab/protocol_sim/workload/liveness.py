"""Checks that a consortium recovers once its faults are over (ledger.md 19: P5, P8, P10).

The liveness checks advance virtual time and raise `Violation` if the expected state is not reached by a deadline.
Deadlines are multiples of T, the view timeout. `check_message_count` and `check_caps` only inspect the current state.

The properties: P5 is liveness, P8 that evidence accuses only the guilty, and P10 that resources are bounded.
"""

from edgora.lab.protocol_sim.machines.environment import Environment
from edgora.lab.protocol_sim.violation import Violation
from edgora.lab.protocol_sim.workload.load import Load
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.ledger.pbft import Evidence

NEW_BLOCKS = 5
PROGRESS_TIMEOUTS = 20
"""P5 requires NEW_BLOCKS more blocks within PROGRESS_TIMEOUTS times T."""

TAKEOVER_TIMEOUTS = 10
"""After the primary crashes, two more blocks must commit within this multiple of T."""

RESTARTS_MS = 150
"""The time after healing, the end of all faults, by which all restarted machines have booted."""


def check_progress(world: Environment) -> None:
    """Check P5: every live correct machine commits new blocks."""
    world.run_until(world.now + RESTARTS_MS)
    timeout_ms = _longest_timeout_ms(world)
    goal = world.height + NEW_BLOCKS
    deadline = world.now + PROGRESS_TIMEOUTS * timeout_ms
    if not world.run_until(deadline, lambda: all(host.height >= goal for host in world.live)):
        raise Violation(
            "P5", f"height {goal} is not reached everywhere {PROGRESS_TIMEOUTS} x {timeout_ms} ms after healing"
        )


def check_same_view(world: Environment) -> None:
    """Check P5: all live validators converge on the same view. Skipped if a replica is Byzantine."""
    if world.options.byzantine is not None:
        return
    deadline = world.now + PROGRESS_TIMEOUTS * _longest_timeout_ms(world)
    if not world.run_until(deadline, lambda: len(_live_views(world)) == 1):
        raise Violation(
            "P5",
            f"views {sorted(_live_views(world))} side by side {PROGRESS_TIMEOUTS} T after healing; one is left out",
        )


def _live_views(world: Environment) -> set[tuple[int, bool]]:
    """Return the distinct (view, active) pairs of the live validators."""
    statuses = [host.status() for host in world.live]
    return {(status.view, status.active) for status in statuses if status.index >= 0}  # a non-validator has index -1


def check_takeover(world: Environment) -> None:
    """Crash the primary and check that the others soon commit again. Skipped if another replica is faulty."""
    options = world.options
    if options.byzantine is not None or options.dead or max_faulty(options.n) == 0:
        return
    primary = next(host for host in world.live if host.status().index == host.status().primary)
    primary.crash()
    world.note("takeover", primary.name)
    goal = world.height + 2
    deadline = world.now + TAKEOVER_TIMEOUTS * options.timeout_ms
    if not world.run_until(deadline, lambda: all(host.height >= goal for host in world.live)):
        raise Violation("P5", f"height {goal} is not reached {TAKEOVER_TIMEOUTS} T after primary {primary.name} died")
    primary.boot()


def check_drained(world: Environment, load: Load) -> None:
    """Check P5 for clients: after the load stops, all pending operations are answered and certified."""
    load.stop()
    deadline = world.now + 2 * PROGRESS_TIMEOUTS * _longest_timeout_ms(world)
    if not world.run_until(deadline, lambda: not load.unfinished() and world.settled):
        waiting = [operation.hash.hex()[:12] for operation in load.unfinished()]
        heights = {host.name: host.height for host in world.live}
        raise Violation("P5", f"clients still wait for {waiting}; heights {heights}")


def check_message_count(world: Environment, sent: int) -> None:
    """Check P10: without faults, a block costs at most 4 n^2 messages on average, with n validators."""
    limit = 4 * world.options.n**2
    if sent > limit * max(1, world.height):
        raise Violation("P10", f"{sent} messages for {world.height} blocks; {limit} a block are allowed")


def check_caps(world: Environment) -> None:
    """Check P10 and P8: pools stay within their limits, and no evidence accuses a correct replica."""
    for host in world.live:
        status = host.status()
        if status.pool > world.params.pool_txs or status.pool_octets > world.params.pool_octets:
            raise Violation("P10", f"replica {host.name} pools {status.pool} transactions")
        if any(_accused_index(world, e) != world.options.byzantine for e in status.evidence):
            raise Violation("P8", f"replica {host.name} accuses a correct one: {status.evidence}")


def _accused_index(world: Environment, evidence: Evidence) -> int:
    """Return the index of the machine that the evidence accuses."""
    address = world.reference.validator_sets[evidence.epoch][evidence.accused]
    # `hosts` is one machine, or two that run with the same Byzantine key.
    return next(number for number, hosts in enumerate(world.machines) if hosts[0].address == address)


def _longest_timeout_ms(world: Environment) -> int:
    """Return the largest current view timeout T of any live correct machine, in ms."""
    return max(world.options.timeout_ms, *(host.status().timeout_ms for host in world.live))
