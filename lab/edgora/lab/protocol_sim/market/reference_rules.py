"""An independent second implementation of the formulas in market.md 2 and 4, for the checks in `invariants`.

It shares no code with `rules` and `costs`, so a mistake in those modules shows up as a mismatch.

A pair is a task (index `j` in the round's instance) on a server. Its weight is the room that it occupies, in fuel, and
its value is in wei. A task's source is the server that its UE uploaded to. J2 and J5 are invariants of market.md 10.
"""

from collections.abc import Iterable

from edgora.market.machine import Market
from edgora.market.model.records import Task
from edgora.wire.market.transactions import LiveServer, LongOffer, Offer, OpenTask, RoundInstance


def fuel_cost(offer: Offer, fuel: int) -> int:
    """The wei for this much fuel. 1 gwei per Mfuel is 1000 wei per fuel. A long offer pays for whole thousands."""
    return 1000 * (_ceil_div(fuel, 1000) * offer.fine_price if isinstance(offer, LongOffer) else fuel * offer.price)


def max_fuel_cost(task: Task) -> int:
    """The most that the task's executor can get."""
    return fuel_cost(task.offer, task.offer.fuel_limit)


def reserve(market: Market, offer: Offer) -> int:
    """The most that a task can cost its UE."""
    return offer.runs * fuel_cost(offer, offer.fuel_limit) + max_gas_cost(market) * (2 if offer.flags & 8 else 1)


def run_mib(offer: Offer) -> int:
    """The memory that a run can take of its server."""
    return _ceil_div(offer.memory_pages * 2**16 + 2 * offer.output_octets, 2**20) + (96 if offer.runtime else 4)


def max_gas_cost(market: Market) -> int:
    """The wei that a task pays for gas if it is settled alone. Gas is priced like fuel, in gwei per million."""
    batch_gas = 102_100  # with four validators, five servers and one user
    lines_gas = 4 * 456  # the four lines of the settlement's payload that a task is charged for
    extra_validators_gas = 3_100 * max(market.execution.genesis_validators - 4, 0)
    return (batch_gas + lines_gas + extra_validators_gas) * market.params.gas_price * 1000


def shortest_ms(market: Market, task: Task) -> int:
    """The shortest time in which any server with an advert could finish this task; 0 if there is no advert."""
    offer = task.offer
    source = market.server(offer.source)
    durations_ms = []
    for server in market.servers():
        if server.advert is not None:
            terms = market.terms(server.id)
            duration_ms = _run_ms(offer, server.advert.speed, terms.cores if terms else 0)
            duration_ms += _ceil_div(1000 * offer.output_octets, server.advert.uplink)
            if server.id != offer.source and source is not None and source.advert is not None:
                duration_ms += _ceil_div(1000 * (offer.input_octets + offer.file_bytes), source.advert.uplink)
            durations_ms.append(duration_ms)
    return min(durations_ms, default=0)


def _ceil_div(a: int, b: int) -> int:
    return (a + b - 1) // b


def _run_ms(task: Offer | OpenTask, speed: int, cores: int) -> int:
    at_speed_ms = _ceil_div(1000 * task.fuel_limit, speed)
    return task.run_ms if cores and 0 < task.run_ms < at_speed_ms else at_speed_ms


def _pair_terms(instance: RoundInstance, task: OpenTask, server: LiveServer) -> tuple[int, int, bool]:
    """Return a pair's weight, its value, and whether the rules allow it."""
    max_fuel = min(server.capacity, server.credit)
    weight = max(task.fuel_limit, _ceil_div(max_fuel, server.slots))  # a small task still takes a whole slot
    if server.memory_mib:
        weight = max(weight, _ceil_div(max_fuel * task.memory_mib, server.memory_mib))
    duration_ms = _run_ms(task, server.speed, server.cores)
    if server.cores and duration_ms > 2_000:  # a long run takes the fewest seats that hold it, or else all
        seats = max(1, min(_ceil_div(server.cores, 1000), server.slots // 2))
        sizes = [count * (max_fuel // (seats + 1) + 1) for count in range(1, seats + 1)]
        weight = next((size for size in sizes if size >= weight), weight)
    if server.cores and task.cores > 1:  # however short it is, it takes a seat for each core
        seats = max(1, min(_ceil_div(server.cores, 1000), server.slots // 2))
        sizes = [count * (max_fuel // (seats + 1) + 1) for count in range(min(task.cores, seats), seats + 1)]
        weight = next((size for size in sizes if size >= weight), weight)
    duration_ms += _ceil_div(1000 * task.output_octets, server.uplink)
    value = task.fuel_limit * task.fine_price - task.fuel_limit * server.fine_ask
    source = next((s for s in instance.servers if s.id == task.source), None)
    ok = server.id not in task.excluded
    if server.id != task.source:
        if source is None:
            ok = False
        else:
            lacked_bytes = task.file_bytes - sum(size for keeper, size in task.kept if keeper == server.id)
            duration_ms += _ceil_div(1000 * (task.input_octets + lacked_bytes), source.uplink)
            value -= source.forward * _ceil_div(task.input_octets, 1024)  # `forward` is in wei per KiB
    ok = ok and task.fine_price >= server.fine_ask and weight <= max_fuel - server.used
    return weight, value, ok and instance.now_ms + duration_ms + instance.slack_ms <= task.deadline_ms


def evaluate_plan(instance: RoundInstance, pairs: Iterable[tuple[int, int]]) -> tuple[list[str], int]:
    """Return a plan's rule violations and its value."""
    by_id = {server.id: server for server in instance.servers}
    load = dict.fromkeys(by_id, 0)
    seen: set[int] = set()
    violations: list[str] = []
    value = 0
    for j, server_id in pairs:
        if j >= len(instance.tasks) or server_id not in by_id or j in seen:
            return [*violations, f"J5: a plan names task index {j} and server {server_id}"], value
        seen.add(j)
        weight, pair_value, ok = _pair_terms(instance, instance.tasks[j], by_id[server_id])
        load[server_id] += weight
        value += pair_value
        if not ok:
            violations.append(f"J5: a plan gives task index {j} to server {server_id}, which is not ok")
    for server_id, server in by_id.items():
        room = min(server.capacity, server.credit) - server.used
        if load[server_id] > max(room, 0):
            violations.append(
                f"J2: a plan puts {load[server_id]} fuel on server {server_id}, which has capacity for {room}"
            )
    return violations, value


def greedy_value(instance: RoundInstance) -> int:
    """The value of the built-in greedy plan, which repeatedly takes the best pair that still fits."""
    pairs = []
    for j, task in enumerate(instance.tasks):
        for server in instance.servers:
            weight, value, ok = _pair_terms(instance, task, server)
            if ok and value >= 0:
                pairs.append((-value, j, server.id, weight))  # negated, so that the best pair sorts first
    room = {server.id: min(server.capacity, server.credit) - server.used for server in instance.servers}
    total = 0
    placed = set()
    for negated_value, j, server_id, weight in sorted(pairs):
        if j not in placed and weight <= room[server_id]:
            placed.add(j)
            room[server_id] -= weight
            total -= negated_value
    return total
