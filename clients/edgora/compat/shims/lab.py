"""Old names and calls of the simulator."""

from __future__ import annotations

from collections.abc import Iterator
from types import ModuleType
from typing import TYPE_CHECKING, Any

import msgspec

from edgora.compat.arguments import to_keywords
from edgora.compat.patches import adds, after, computes, converts, subclass_struct

if TYPE_CHECKING:
    from edgora.lab.protocol_sim.world import Report, World

_REPORT = "edgora.lab.protocol_sim.world:Report"
_FIELDS = ("options", "events", "blocks", "views", "answered", "virtual_ms", "seconds", "trace", "violation", "states")
"""`Report` was a named tuple with these fields."""


class _TakesViolation(msgspec.StructMeta):
    _fields = _released = _FIELDS

    def __call__(cls, *args: object, **kwargs: object) -> Any:  # noqa: N805 - a metaclass
        values: dict[str, Any] = dict(**to_keywords(_FIELDS, args), **kwargs)
        if "violation" in values:
            violation = values.pop("violation")
            values |= {"rule": violation.rule, "detail": violation.detail} if violation else {"rule": "", "detail": ""}
        return super().__call__(**values)


@after("edgora.lab.protocol_sim.world")
def _report_as_tuple(world: ModuleType) -> None:
    report = subclass_struct(world, "Report", _TakesViolation)
    report._fields = _FIELDS
    report.__len__ = lambda _self: len(_FIELDS)
    report.__getitem__ = lambda self, index: tuple(self)[index]
    report._asdict = lambda self: dict(zip(_FIELDS, self, strict=True))
    report._replace = lambda self, **changes: report(**self._asdict() | changes)


@adds(f"{_REPORT}.__iter__")
def _values(self: Report) -> Iterator[object]:
    return (getattr(self, name) for name in _FIELDS)


@computes(f"{_REPORT}.violation")
def _violation(self: Report) -> object:
    from edgora.lab.protocol_sim.violation import Violation

    return Violation(self.rule, self.detail) if self.rule else None


@converts("edgora.lab.sim.liveness:check_drained")
def _check_drained(world: World) -> None:
    from edgora.lab.protocol_sim.workload.liveness import check_drained

    check_drained(world, world.load)


@converts("edgora.lab.sim.liveness:check_message_count")
def _check_message_count(world: World) -> None:
    from edgora.lab.protocol_sim.workload.liveness import check_message_count

    check_message_count(world, world.post.sent)


@converts("edgora.lab.sim.proofs:check_proofs")
def _check_proofs(world: World) -> None:
    from edgora.lab.protocol_sim.workload.history import check_proofs

    check_proofs(world, world.load.operations)


@converts("edgora.lab.protocol_sim.machines.reference:Reference.__init__")
def _reference(
    self: Any,
    genesis: Any,
    validators: Any,
    domain: Any,
    recover: Any,
    application: Any,
    *,
    window: int,
    valid_blocks: int,
    block_txs: int,
) -> None:
    from edgora.lab.protocol_sim.machines.reference import Reference
    from edgora.ledger.config import Params

    params = Params(window=window, validity_window=valid_blocks, block_txs=block_txs)
    Reference.__init__(self, genesis, validators, domain, recover, application, params)


@converts("edgora.lab.protocol_sim.machines.agreement:Agreement.__init__")
def _agreement(self: Any, reference: Any, validators: Any, domain: Any, recover: Any, load: Any) -> None:
    """The reference now knows the validators and checks their signatures, and the world checks the load."""
    from edgora.lab.protocol_sim.machines.agreement import Agreement

    Agreement.__init__(self, reference)


@converts("edgora.lab.protocol_sim.machines.byzantine:Byzantine.__init__")
def _byzantine(
    self: Any,
    seed: int,
    signer: Any,
    domain: Any,
    n: int,
    index: int,
    behaviours: tuple[str, ...],
    timeout_ms: int,
    genesis: bytes,
) -> None:
    from edgora.lab.protocol_sim.machines.byzantine import Byzantine
    from edgora.lab.protocol_sim.schedules import Schedule

    options = Schedule(seed=seed, n=n, behaviours=behaviours, timeout_ms=timeout_ms)
    Byzantine.__init__(self, options, index, signer, domain, genesis)
