"""Checks that a consortium recovers once its faults are over (ledger.md 19: P5, P8, P10).

Each check lets virtual time pass, and raises `Violation` if what must happen does not. The bounds are multiples of T, the
timeout of a view.
"""

from edgora.simulation.environment import Environment
from edgora.simulation.load import Load
from edgora.simulation.violation import Violation
from edgora.wire.ledger import faulty
from edgora.wire.pbft import Evidence

__all__ = ["check_caps", "check_drained", "check_message_count", "check_progress", "check_takeover", "check_together"]

NEW_BLOCKS = 5
PATIENCE = 20
"""P5: NEW_BLOCKS within PATIENCE times T."""

KILL_PATIENCE = 10
"""After the death of a primary the next blocks come within so many T."""

RESTARTS_MS = 150
"""By then the machines that healing brings back have booted."""


def check_progress(world: Environment) -> None:
    """P5: every live correct machine gets new blocks."""
    world.run_until(world.now + RESTARTS_MS)
    patience = _patience(world)
    goal = world.height + NEW_BLOCKS
    deadline = world.now + PATIENCE * patience
    if not world.run_until(deadline, lambda: all(host.height >= goal for host in world.live)):
        raise Violation("P5", f"height {goal} is not reached everywhere {PATIENCE} x {patience} ms after healing")


def check_together(world: Environment) -> None:
    """P5: all live machines are in one active view."""
    if world.options.byzantine is not None:
        return
    deadline = world.now + PATIENCE * _patience(world)
    if not world.run_until(deadline, lambda: len(_views(world)) == 1):
        raise Violation("P5", f"views {sorted(_views(world))} side by side {PATIENCE} T after healing; one is left out")


def _views(world: Environment) -> set[tuple[int, bool]]:
    """(view, active) of the live validators."""
    stands = [host.status() for host in world.live]
    return {(stand.view, stand.active) for stand in stands if stand.index >= 0}


def check_takeover(world: Environment) -> None:
    """If nobody else is faulty, the death of the primary costs little time."""
    options = world.options
    if options.byzantine is not None or options.dead or faulty(options.n) == 0:
        return
    primary = next(host for host in world.live if host.status().index == host.status().primary)
    primary.crash()
    world.note("takeover", primary.name)
    goal = world.height + 2
    deadline = world.now + KILL_PATIENCE * options.timeout_ms
    if not world.run_until(deadline, lambda: all(host.height >= goal for host in world.live)):
        raise Violation("P5", f"height {goal} is not reached {KILL_PATIENCE} T after primary {primary.name} died")
    primary.boot()


def check_drained(world: Environment, load: Load) -> None:
    """P5 for clients: once they ask nothing new, everything is answered and certified."""
    load.stop()
    deadline = world.now + 2 * PATIENCE * _patience(world)
    if not world.run_until(deadline, lambda: not load.unfinished() and world.settled):
        waiting = [o.hash.hex()[:12] for o in load.unfinished()]
        heights = {host.name: host.height for host in world.live}
        raise Violation("P5", f"clients still wait for {waiting}; heights {heights}")


def check_message_count(world: Environment, sent: int) -> None:
    """P10: without faults a block costs at most 4 n^2 messages."""
    limit = 4 * world.options.n**2
    if sent > limit * max(1, world.height):
        raise Violation("P10", f"{sent} messages for {world.height} blocks; {limit} a block are allowed")


def check_caps(world: Environment) -> None:
    """P10 and P8: pools stay within their limits, and nobody correct is accused."""
    for host in world.live:
        status = host.status()
        if status.pool > world.params.pool_txs or status.pool_octets > world.params.pool_octets:
            raise Violation("P10", f"replica {host.name} pools {status.pool} transactions")
        if any(_accused(world, e) != world.options.byzantine for e in status.evidence):
            raise Violation("P8", f"replica {host.name} accuses a correct one: {status.evidence}")


def _accused(world: Environment, evidence: Evidence) -> int:
    """Number of the machine."""
    address = world.reference.epochs[evidence.epoch][evidence.accused]
    return next(number for number, hosts in enumerate(world.machines) if hosts[0].address == address)


def _patience(world: Environment) -> int:
    """The longest T of a live correct machine, in ms."""
    return max(world.options.timeout_ms, *(host.status().timeout_ms for host in world.live))
