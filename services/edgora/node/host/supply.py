"""What this server sells: its settings, completed from its part of the machine (market.md 2).

A server whose settings state a speed is paced. It stands for a slower machine, so its other terms do not follow this
one.
"""

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from edgora.node.host.machine import Machine, this_machine
from edgora.node.host.settings import MAX_SLOTS, AdvertSettings, NodeSettings, TaskSettings
from edgora.wire.market.terms import WHOLE_CORE, LongAdvert, TaskLimits, Terms, default_capacity
from edgora.wire.market.transactions import MAX_OUTPUT, Advert
from edgora.wire.tasks.runtimes import PAGE, WASI, host_bytes
from edgora.wire.units import fine_price, whole_price

PACED_SPEED = 2_000_000
PACED_SLOTS = 2
_PACED_CAPACITY = 2_000_000_000
_PACED_FINE_ASK = 20_000
_PACED_FORWARD = 1_000
# A server that sells its processor has a thousand times the fuel to sell, at a thousandth of the price.
_FINE_ASK = _PACED_FINE_ASK // 1000
_FORWARD = _PACED_FORWARD // 1000
SLOTS = 16
"""A short task spends most of its time in a slot waiting for the ledger, so slots far outnumber cores."""
_SLOTS_PER_CORE = 4
"""For a long run, an audit of one, and short runs beside them."""
_MIB = 2**20
_OWN_MEMORY_BYTES = 256 * _MIB
"""What a node's two processes need for themselves."""


def short_advert(settings: AdvertSettings, most_speed: int) -> Advert:
    """Return the advert of a paced server that can keep `most_speed` in each slot. It has no expiry yet."""
    return Advert(
        speed=max(1, min(settings.speed or PACED_SPEED, most_speed)),
        capacity=_PACED_CAPACITY if settings.capacity is None else settings.capacity,
        slots=settings.slots or PACED_SLOTS,
        ask=whole_price(_fine_ask(settings, _PACED_FINE_ASK)),
        uplink=settings.uplink,
        forward=_PACED_FORWARD if settings.forward is None else settings.forward,
        until_ms=0,
    )


def _fine_ask(settings: AdvertSettings, default: int) -> int:
    return default if settings.ask is None else fine_price(settings.ask)


class Supply:
    """A node's slots, cores and memory, and the adverts that offer them."""

    def __init__(
        self, settings: NodeSettings, machine: Machine | None = None, left_for_tasks: Callable[[int], int] = int
    ) -> None:
        """`left_for_tasks` says what the node's native models leave of so much memory."""
        self._tasks, self._left_for_tasks = settings.tasks, left_for_tasks
        machine = machine or this_machine(settings.containers_per_machine)
        advert = self._advert = settings.advert
        self._measured_speed = settings.measured_speed
        self.paced = advert.speed is not None
        share = machine.millicores // settings.nodes_per_machine
        self.millicores = max(1, share if advert.cores is None else round(WHOLE_CORE * advert.cores))
        unpaced_slots = min(max(SLOTS, _SLOTS_PER_CORE * self.millicores // WHOLE_CORE), MAX_SLOTS)
        self.slots = advert.slots or (PACED_SLOTS if self.paced else unpaced_slots)
        # A quarter stays free for compilers, data in transit, and whatever else the machine runs.
        spare_bytes = machine.memory_bytes // settings.nodes_per_machine * 3 // 4 - _OWN_MEMORY_BYTES
        self.memory_bytes = int(advert.memory or 0) or max(spare_bytes, _OWN_MEMORY_BYTES)

    @property
    def limits(self) -> TaskLimits:
        return _task_limits(self._tasks, self._left_for_tasks(self.memory_bytes))

    def advert(
        self, core_speed: int, engines: Mapping[str, str], credit: int, model_files: tuple[bytes, ...] = ()
    ) -> LongAdvert:
        """Return the advert, without an expiry yet. `core_speed` is what one core does with ordinary code."""
        settings, limits = self._advert, self.limits
        if self.paced:
            slot_speed = core_speed * min(self.millicores, WHOLE_CORE * self.slots) // (WHOLE_CORE * self.slots)
            short = short_advert(settings, settings.fuel_scale * (self._measured_speed or slot_speed))
            fine_ask, cores = _fine_ask(settings, _PACED_FINE_ASK), 0
        else:
            fine_ask, cores = _fine_ask(settings, _FINE_ASK), self.millicores
            capacity = default_capacity(core_speed, cores) if settings.capacity is None else settings.capacity
            forward = _FORWARD if settings.forward is None else settings.forward
            short = Advert(core_speed, capacity, self.slots, whole_price(fine_ask), settings.uplink, forward, 0)
            limits = replace(limits, fuel=min(limits.fuel, min(capacity, credit) * 3 // 4))  # room for short tasks
        memory_mib = self._left_for_tasks(self.memory_bytes) // _MIB
        terms = Terms(fine_ask, cores, memory_mib, tuple(sorted(engines.items())), limits, model_files)
        return LongAdvert(**{name: getattr(short, name) for name in Advert.__struct_fields__}, terms=terms)


def _task_limits(settings: TaskSettings, memory_bytes: int) -> TaskLimits:
    """Return the ledger's limits, lowered by the settings, and so that the largest task leaves an eighth of memory."""
    most = TaskLimits()

    def lowered(limit: int, setting: int | None) -> int:
        return limit if setting is None else min(limit, int(setting))  # the wire takes no ByteSize

    usable_bytes = memory_bytes * 7 // 8
    # Where both cannot be at their most, memory goes first: more programs need it. Output is held twice.
    beside_memory = (usable_bytes - host_bytes(most.memory_pages, 0, WASI)) // 2
    output_bytes = lowered(min(most.output_bytes, max(MAX_OUTPUT, usable_bytes // 16, beside_memory)), settings.output)
    fitting_bytes = usable_bytes - host_bytes(0, output_bytes, WASI)
    return TaskLimits(
        fuel=lowered(most.fuel, settings.fuel),
        run_ms=lowered(most.run_ms, None if settings.seconds is None else round(1000 * settings.seconds)),
        memory_pages=min(most.memory_pages, lowered(fitting_bytes, settings.memory) // PAGE),
        output_bytes=output_bytes,
        module_bytes=lowered(most.module_bytes, settings.module),
        file_bytes=lowered(most.file_bytes, settings.files),
    )
