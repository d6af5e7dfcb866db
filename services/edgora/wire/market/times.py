"""How long a run is expected to take, how long it may take, and what its time is worth (market.md 4 and 5).

The ledger, servers and clients all use these formulas. `run_ms` is an offer's limit on processor time, or 0 if it has
none. `cores` is that of a server's `terms.Terms`, so 0 for a paced server.
"""

from edgora.wire.market.terms import WHOLE_CORE
from edgora.wire.market.transactions import MAX_DEADLINE_MS, MAX_RUN_MS, Advert, LiveServer, MarketParams
from edgora.wire.units import ceil_div

_ORDINARY_SPREAD = 4
"""Ordinary programs use their fuel up to this many times more slowly than the code with which servers measure."""
BASE_MS = 250
"""Processor time that any run may need without using fuel: making its memory, and copying input and output."""
LONG_MS = 2_000
"""A run that is expected to take longer gets a core to itself. Shorter ones share cores."""
OPEN_MS = 30_000
"""How long after its assignment the pack of a channel takes calls."""
HAND_BACK_MS = 10_000
"""A crowded server gives a call of a channel back no sooner than this."""
_COMPILED_BYTES_PER_MS = 100
"""A busy core compiles a large C++ program at about 170, which leaves time to fetch the module."""
_AUDIT_RUNS = 3
"""The longest audit, in units of the offer's processor time: an auditor may have only a part of a core."""
_AUDIT_BYTES_PER_MS = 2_000
"""The least rate at which auditors must get a task's files. They share the executor's uplink."""
_MAX_STRETCH = 64
"""The most wall time for a unit of processor time. Otherwise an advert of many slots would excuse any delay."""

_MAX_GRACE_MS = 1_800_000


def transfer_ms(octets: int, uplink: int) -> int:
    """The milliseconds needed to send `octets` bytes over `uplink`, which is in bytes/s."""
    return ceil_div(1000 * octets, uplink)


def promised_ms(fuel: int, run_ms: int, speed: int, cores: int) -> int:
    """The time of a run at the advertised speed. A paced run mostly waits, so processor time does not bound it."""
    at_speed_ms = ceil_div(1000 * fuel, speed)
    return min(at_speed_ms, run_ms) if cores and run_ms else at_speed_ms


def expected_ms(
    fuel: int,
    run_ms: int,
    sent_bytes: int,
    output_bytes: int,
    advert: Advert | LiveServer,
    cores: int,
    source_uplink: int | None,
) -> int:
    """The time from assignment until the result is sent. `source_uplink` is None if the server has input and files."""
    fetch_ms = 0 if source_uplink is None else transfer_ms(sent_bytes, source_uplink)
    return fetch_ms + promised_ms(fuel, run_ms, advert.speed, cores) + transfer_ms(output_bytes, advert.uplink)


def budget_ms(fuel_limit: int, run_ms: int, speed: int) -> int:
    """The processor time after which a run is stopped. It is worth the fuel limit, unless `run_ms` is less."""
    return min(run_ms or MAX_RUN_MS, BASE_MS + ceil_div(1000 * _ORDINARY_SPREAD * fuel_limit, speed))


def spent_fuel(cpu_ms: int, speed: int) -> int:
    """What processor time is worth: the fuel that the slowest ordinary program would have used in it."""
    return cpu_ms * speed // (1000 * _ORDINARY_SPREAD)


def charged_fuel(fuel: int, spent: int, speed: int) -> int:
    """The fuel that a run is paid for: its own, until its time is worth twice that.

    Timings of equal runs differ by up to 1.6 times. So the charge rises without a step, which would reward rounding up.
    """
    return max(fuel, spent - fuel - spent_fuel(BASE_MS, speed))


def is_slow(fuel: int, spent: int, speed: int) -> bool:
    """Whether a run is paid by its time."""
    return charged_fuel(fuel, spent, speed) > fuel


def ordinary_ms(fuel: int, speed: int) -> int:
    """The processor time up to which a run with this much fuel is not slow."""
    return BASE_MS - 1 + 2 * 1000 * _ORDINARY_SPREAD * fuel // speed


def long_sharers(cores: int) -> int:
    """How many runs may share a server's cores while a long one keeps its time."""
    return 2 * ceil_div(cores, WHOLE_CORE)


def allowed_ms(fuel_limit: int, run_ms: int, module_bytes: int, advert: Advert | LiveServer, cores: int) -> int:
    """The time in which a server that is as busy as it can be compiles the module and uses the run's whole budget."""
    compile_ms = module_bytes // _COMPILED_BYTES_PER_MS
    run_time_ms = promised_ms(fuel_limit, run_ms, advert.speed, cores)
    if not cores:
        return compile_ms + run_time_ms
    # A short run shares the cores with all slots. A long one shares its core with an audit, or with short runs.
    sharers = long_sharers(cores) if run_time_ms > LONG_MS else advert.slots
    stretch = min(max(2 * cores, sharers * WHOLE_CORE), _MAX_STRETCH * cores)
    running_ms = budget_ms(fuel_limit, run_ms, advert.speed) * stretch // cores
    return compile_ms * min(ceil_div(WHOLE_CORE, cores), _MAX_STRETCH) + running_ms


def audit_max_ms(params: MarketParams, run_ms: int, file_bytes: int = 0) -> int:
    """The longest time that an auditor gets."""
    return max(params.audit_max_ms, _AUDIT_RUNS * run_ms, run_ms + file_bytes // _AUDIT_BYTES_PER_MS)


def grace_ms(params: MarketParams) -> int:
    """How long the auditors of the last draw keep asking for what the executor owes them.

    A stake is locked for two exit delays, and the first two draws end within one. So it still stands after the third.
    """
    return min(_MAX_GRACE_MS, 1000 * params.exit_delay_s // 4)


def short_run_ms(params: MarketParams) -> int:
    """The processor time of a short offer on a server with cores. Its audits are not extended, and must suffice."""
    return min(MAX_RUN_MS, ceil_div(params.audit_max_ms, _AUDIT_RUNS))


def resolved_ms(params: MarketParams, deadline_ms: int, run_ms: int, file_bytes: int = 0) -> int:
    """The time by which the task's result stands, the task has ended without pay, or its audit's grace has begun."""
    draw_ms = params.draw_ms + audit_max_ms(params, run_ms, file_bytes)
    return deadline_ms + params.file_ms + 2 * draw_ms


def payable_by_ms(params: MarketParams, deadline_ms: int, run_ms: int, file_bytes: int = 0) -> int:
    """The latest time at which the task can become payable without a grace. Its money must last `margin_ms` longer."""
    return resolved_ms(params, deadline_ms, run_ms, file_bytes) + params.batch_ms


def latest_deadline_ms(params: MarketParams, now_ms: int, run_ms: int, file_bytes: int = 0) -> int:
    """The latest deadline that the ledger admits with the longest voucher, which is signed in whole seconds."""
    voucher_ms = (now_ms + 1000 * params.exit_delay_s - params.margin_ms) // 1000 * 1000
    return min(now_ms + MAX_DEADLINE_MS, voucher_ms - params.margin_ms - payable_by_ms(params, 0, run_ms, file_bytes))
