"""Worlds with one task on its way to an audit, for the tests of audits, draws and disputes."""

from msgspec.structs import replace

from edgora.wire.market.transactions import TaskState, code_name
from edgora.wire.versions import NEWEST_VERSION
from unit.market.world import TEST_PARAMS, World

ALWAYS = replace(TEST_PARAMS, audit_bps=10_000)
NEVER = replace(TEST_PARAMS, audit_bps=0)


def code(outcome) -> str:
    return code_name(outcome.code)


def made(params=ALWAYS, servers=4, source=None, version=NEWEST_VERSION, **fields):
    """A world with one assigned task, to be run by another server than its source (the last one, which is too dear)."""
    w = World(params=params, servers=servers, version=version)
    source = servers - 1 if source is None else source
    w.advertise()
    w.advertise(source, ask=10**6)
    w.ue = w.funded_ue()
    w.id = w.assigned(w.ue, source=source, **fields)
    w.executor = w.task(w.id).executor
    assert w.executor != source
    return w


def done(params=ALWAYS, servers=4, version=NEWEST_VERSION, **fields):
    w = made(params, servers, version=version)
    assert w.file(w.id, **fields).code == 0
    assert w.task(w.id).state == TaskState.DONE
    return w


def audited(params=ALWAYS, servers=4, **fields):
    """Drawn: its auditors have to file."""
    w = done(params, servers, **fields)
    assert w.draw(w.id).code == 0
    assert w.auditors(w.id)
    return w


def last(world, kind):
    return [e for e in world.events if isinstance(e, kind)][-1]


def spared(**fields):
    """A task that the draw leaves without an audit, so that only its UE can ask for one."""
    w = done(NEVER, **fields)
    assert w.draw(w.id).code == 0
    assert w.task(w.id).state == TaskState.DONE
    return w
