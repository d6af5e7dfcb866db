"""The formulas of a round, in integers, so that all replicas and allocators get identical results (market.md 4).

A round decides which server i runs which task j. Its input, the instance, lists the open tasks and the live servers.
Below, o is the task's source, the server that its UE uploaded to, and now is the round's scheduled closing time:

    weight_ij = max(fuelLimit_j, ceil(min(capacity_i, credit_i) / slots_i))
    room_i    = min(capacity_i, credit_i) - used_i
    T_ij      = ceil(1000 fuelLimit_j / speed_i) + (i != o) ceil(1000 inputOctets_j / uplink_o)
                + ceil(1000 outputOctets_j / uplink_i)                                                     ms
    ok_ij     = price_j >= ask_i and weight_ij <= room_i and now + T_ij + slack_ms <= deadlineMs_j
    W_ij      = 1000 fuelLimit_j (price_j - ask_i) - (i != o) forward_o ceil(inputOctets_j / 1024)        wei
    maximise sum W_ij x_ij,   sum_j weight_ij x_ij <= room_i,   sum_i x_ij <= 1

T is a pair's duration, W its value, and weight the room that it occupies; x_ij is 1 if the plan contains the pair.
Prices are in gwei per Mfuel, so 1000 x fuel x price is wei. A server advertises its capacity in fuel, its slots (tasks
in parallel), its ask (lowest price) and forward (wei per KiB passed on). Its credit is the fuel that its record so far
allows it to hold.

In a `LongInstance` prices and asks are fine ones, the files that a server lacks travel with the input, and a run lasts at
most its processor time. A weight is also at least the task's share of the server's memory, and a long run takes whole
seats (`long_seats`).

A task may exclude servers. If a task's source is not in the instance, no other server can run the task.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from edgora.wire.encoding.codec import encode, from_u128
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market import times
from edgora.wire.market.terms import WHOLE_CORE
from edgora.wire.market.times import transfer_ms
from edgora.wire.market.transactions import Allocation, Code, LiveServer, OpenTask, Reason, RoundInstance
from edgora.wire.units import FINE_PER_WHOLE, Digest, ceil_div

__all__ = [
    "BASIS_POINTS",
    "GWEI",
    "MAX_ROUND_PER_UE",
    "MAX_ROUND_TASKS",
    "Pairs",
    "Plan",
    "Refusal",
    "Table",
    "ceil_div",
    "check_plan",
    "check_proposal",
    "exclusion",
    "greedy",
    "instance_digest",
    "is_unbeatable",
    "long_seats",
    "memory_weight",
    "pair_ms",
    "pair_ok",
    "pair_value",
    "pair_weight",
    "plan_value",
    "require",
    "room_of",
    "round_table",
    "run_ms",
    "slot_weight",
    "transfer_ms",
]

BASIS_POINTS = 10_000
GWEI = 10**9
MAX_ROUND_TASKS = 256
MAX_ROUND_PER_UE = 32  # tasks of one UE in a round
MAX_POLICY_OCTETS = 64  # of the policy's name in a proposal

Pairs = tuple[tuple[int, int], ...]
"""Pairs of (task index in the instance, server id), sorted by task index."""


class Refusal(Exception):
    """An operation broke a rule. Carries the code for the receipt, and the numbers for that code's message."""

    def __init__(self, code: Code, *numbers: int) -> None:
        super().__init__(code.name)
        self.code = code
        self.numbers = numbers

    @property
    def reason(self) -> Reason:
        return Reason(self.code.name, "", self.numbers)


def require(holds: bool, code: Code, *numbers: int) -> None:
    """Raise Refusal unless a rule holds."""
    if not holds:
        raise Refusal(code, *numbers)


# ---- one pair --------------------------------------------------------------------------------------------------------


def run_ms(fuel: int, speed: int) -> int:
    """The milliseconds needed to run `fuel` at `speed`, which is in fuel/s."""
    return ceil_div(1000 * fuel, speed)


def slot_weight(server: LiveServer) -> int:
    """One slot's share of the fuel that the server may hold. This is the minimum weight of a task on the server."""
    return ceil_div(min(server.capacity, server.credit), max(1, server.slots))


def pair_weight(task: OpenTask, server: LiveServer) -> int:
    """The room that the task would occupy on the server."""
    weight = max(task.fuel_limit, slot_weight(server))
    if server.memory_mib:
        weight = max(weight, memory_weight(task.memory_mib, server))
    if server.cores and (
        task.cores > 1 or times.promised_ms(task.fuel_limit, task.run_ms, server.speed, server.cores) > times.LONG_MS
    ):
        seats, seat_weight = long_seats(server)
        weight = max(weight, min(max(ceil_div(weight, seat_weight), task.cores), seats) * seat_weight)
    return weight


def long_seats(server: LiveServer) -> tuple[int, int]:
    """How many long runs the server takes at once, and the weight of one such seat.

    There is a seat for each core. What is left of the room is just less than one more, so only short runs fit there.
    """
    seats = max(1, min(ceil_div(server.cores, WHOLE_CORE), server.slots // 2))
    return seats, min(server.capacity, server.credit) // (seats + 1) + 1


def memory_weight(memory_mib: int, server: LiveServer) -> int:
    """The room that stands for this much of the server's memory."""
    return ceil_div(min(server.capacity, server.credit) * memory_mib, server.memory_mib)


def room_of(server: LiveServer) -> int:
    """The fuel that the server can still take on. Negative if its credit fell below the room in use."""
    return min(server.capacity, server.credit) - server.used


def pair_ms(task: OpenTask, server: LiveServer, source: LiveServer | None) -> int:
    """The milliseconds from assignment until the result is sent. If `source` is None, the input takes no time."""
    uplink = source.uplink if source is not None and server.id != task.source else None
    sent_bytes = task.input_octets + task.file_bytes
    if task.kept:
        sent_bytes -= dict(task.kept).get(server.id, 0)
    return times.expected_ms(task.fuel_limit, task.run_ms, sent_bytes, task.output_octets, server, server.cores, uplink)


def pair_value(task: OpenTask, server: LiveServer, source: LiveServer | None) -> int:
    """The pair's value in wei: the bid above the server's ask, less the source's forwarding fee. May be negative."""
    value = task.fuel_limit * (task.fine_price - server.fine_ask)
    if source is not None and server.id != task.source:
        value -= source.forward * ceil_div(task.input_octets, 1024)
    return value


def exclusion(
    task: OpenTask, server: LiveServer, source: LiveServer | None, *, now_ms: int, slack_ms: int, room: int
) -> Reason | None:
    """Return why the server may not run the task, or None if it may. The most permanent obstacle is reported."""
    if server.id in task.excluded:
        return Reason("EXCLUDED", "", (server.id,))
    if source is None and server.id != task.source:
        return Reason("SOURCE_NOT_LIVE", "", (task.source,))
    if task.fine_price < server.fine_ask:
        if task.fine_price % FINE_PER_WHOLE or server.fine_ask % FINE_PER_WHOLE:
            return Reason("FINE_ASK_ABOVE_PRICE", "", (server.fine_ask, task.fine_price))
        return Reason("ASK_ABOVE_PRICE", "", (server.ask, task.price))
    done_ms = now_ms + pair_ms(task, server, source) + slack_ms
    if done_ms > task.deadline_ms:
        return Reason("TOO_SLOW", "", (done_ms, task.deadline_ms))
    weight = pair_weight(task, server)
    if weight > room:
        return Reason("NO_ROOM", "", (weight, max(0, room)))
    return None


def _is_open_to(task: OpenTask, server: LiveServer, source: LiveServer | None) -> bool:
    """Whether the server may run the task, given room and time."""
    return (
        task.fine_price >= server.fine_ask
        and (source is not None or server.id == task.source)
        and server.id not in task.excluded
    )


def pair_ok(
    task: OpenTask, server: LiveServer, source: LiveServer | None, *, now_ms: int, slack_ms: int, room: int
) -> bool:
    """Whether the server may run the task. This is a faster equivalent of `exclusion(...) is None`."""
    return (
        _is_open_to(task, server, source)
        and pair_weight(task, server) <= room
        and now_ms + pair_ms(task, server, source) + slack_ms <= task.deadline_ms
    )


# ---- a whole round ---------------------------------------------------------------------------------------------------


class Table(NamedTuple):
    """The precomputed terms of a round's formulas. Matrices are indexed [task index][server's position in `ids`]."""

    instance: RoundInstance
    ids: tuple[int, ...]
    """The server ids in ascending order. `place` maps an id back to its position."""
    place: Mapping[int, int]
    room: list[int]
    weight: list[list[int]]
    T: list[list[int]]
    """Each pair's duration in ms."""
    ok: list[list[bool]]
    W: list[list[int]]
    """Each pair's value in wei."""


class Plan(NamedTuple):
    """An assignment of tasks to servers, and its value in wei."""

    pairs: Pairs
    value: int


def instance_digest(instance: RoundInstance) -> Digest:
    """The digest by which proposals refer to the instance."""
    return keccak(encode(instance))


def round_table(instance: RoundInstance) -> Table:
    servers = instance.servers
    by_id = {server.id: server for server in servers}
    room = [room_of(server) for server in servers]
    weight, times, ok, values = [], [], [], []
    for task in instance.tasks:
        source = by_id.get(task.source)
        weight.append([pair_weight(task, server) for server in servers])
        times.append([pair_ms(task, server, source) for server in servers])
        values.append([pair_value(task, server, source) for server in servers])
        left_ms = task.deadline_ms - instance.now_ms - instance.slack_ms
        ok.append(
            [
                taken <= server_room and time_ms <= left_ms and _is_open_to(task, server, source)
                for server, server_room, taken, time_ms in zip(servers, room, weight[-1], times[-1], strict=True)
            ]
        )
    index_of = {server.id: i for i, server in enumerate(servers)}
    return Table(instance, tuple(index_of), index_of, room, weight, times, ok, values)


def plan_value(table: Table, pairs: Iterable[tuple[int, int]]) -> int:
    """Sum of W over the pairs, in wei."""
    return sum(table.W[j][table.place[server]] for j, server in pairs)


def greedy(table: Table, first: Iterable[tuple[int, int]] = ()) -> Plan:
    """The built-in plan: take pairs by falling value, skipping those that do not fit or have a negative value.

    The pairs in `first` are tried before all others.
    """
    candidates = sorted(
        (-value, j, i) for j, row in enumerate(table.W) for i, value in enumerate(row) if value >= 0 and table.ok[j][i]
    )
    if wanted := set(first):
        candidates.sort(key=lambda candidate: (candidate[1], table.ids[candidate[2]]) not in wanted)
    room = list(table.room)
    chosen: dict[int, int] = {}
    total = 0
    for negated_value, j, i in candidates:
        if j not in chosen and table.weight[j][i] <= room[i]:
            chosen[j] = table.ids[i]
            room[i] -= table.weight[j][i]
            total -= negated_value
    return Plan(tuple(sorted(chosen.items())), total)


def is_unbeatable(table: Table, plan: Plan) -> bool:
    """Try to prove that no plan is worth over 0.1% more than `plan`. False means only that the proof failed.

    The proof relaxes the problem by replacing weights with seats. A server has as many seats as its lightest allowed
    task would fit into its room, and each task takes one seat. The relaxation allows every real plan, so a plan that is
    optimal in the relaxation is optimal.

    A better plan would imply a cycle of moves with a positive total gain: one task takes the seat of a second, which
    takes the seat of a third, and so on. Bellman-Ford looks for such a cycle in a graph whose nodes are the servers.
    The extra node `outside` holds the unassigned tasks.
    """
    tasks = len(table.W)
    outside = len(table.ids)
    allowed_values = [
        {i: value for i, value in enumerate(values) if value >= 0 and ok[i]}
        for values, ok in zip(table.W, table.ok, strict=True)
    ]
    upper_bound = sum(max(row.values(), default=0) for row in allowed_values)
    if 1_001 * plan.value >= 1_000 * upper_bound:
        return True  # the usual case: each task has the server where it is worth most
    gains: dict[tuple[int, int], int] = {}
    """Maps (from node, to node) to the largest gain of any task that makes this move."""

    def add_move(origin: int, target: int, gain: int) -> None:
        gains[origin, target] = max(gain, gains.get((origin, target), gain))

    chosen = {j: table.place[server] for j, server in plan.pairs}
    seats_taken = Counter(chosen.values())
    for i, room in enumerate(table.room):
        lightest = min((weights[i] for weights, ok in zip(table.weight, table.ok, strict=True) if ok[i]), default=1)
        add_move(outside, i, 0)  # a vacated seat may stay empty
        if room // max(1, lightest) > seats_taken[i]:
            add_move(i, outside, 0)  # a seat is free, so no task has to leave
    tolerance = plan.value // (1_000 * tasks)  # each task's share of the 0.1% tolerance
    for j, values in enumerate(allowed_values):
        origin = chosen.get(j, outside)
        current_value = values.get(origin, 0)
        if origin != outside:
            add_move(origin, outside, -current_value)
        for i, value in values.items():
            if i != origin:
                add_move(origin, i, value - current_value - tolerance)
    best_gain = [0] * (outside + 1)  # the largest gain of a path of moves that ends at each node
    for _ in range(len(best_gain)):
        previous = list(best_gain)
        for (origin, target), gain in gains.items():
            best_gain[target] = max(best_gain[target], best_gain[origin] + gain)
        if best_gain == previous:
            return True
    return False  # the gains did not converge, so there is a positive cycle


def check_plan(table: Table, pairs: Sequence[tuple[int, int]]) -> int:
    """The value of a plan. Raises Refusal for the first rule that it breaks."""
    tasks = len(table.instance.tasks)
    room = list(table.room)
    previous_j = -1
    value = 0
    for j, server in pairs:
        require(j < tasks, Code.TASK_INDEX, j, tasks)
        require(j != previous_j, Code.TASK_TWICE, j)
        require(j > previous_j, Code.PAIRS_UNSORTED, j)
        i = table.place.get(server)
        if i is None:
            raise Refusal(Code.SERVER_NOT_IN_ROUND, server)
        require(table.ok[j][i], Code.PAIR_NOT_OK, j, server)
        room[i] -= table.weight[j][i]
        value += table.W[j][i]
        previous_j = j
    for i, room_left in enumerate(room):
        if room_left < 0 and room_left != table.room[i]:  # an overfull server is fine if the plan gives it nothing
            raise Refusal(Code.ROOM_EXCEEDED, table.ids[i], table.room[i] - room_left, max(0, table.room[i]))
    return value


def check_proposal(
    table: Table,
    digest: bytes,
    allocation: Allocation,
    *,
    greedy_value: int,
    floor_bps: int,
    accepted: Mapping[int, Pairs],
) -> int:
    """Return the value of a proposal. Raises Refusal if the round must not accept it.

    `digest` is the instance's digest. `floor_bps` is the minimum value, in basis points of the greedy plan's value.
    `accepted` holds the plans that the round has accepted so far, by the proposer's server id.
    """
    require(allocation.round == table.instance.round, Code.WRONG_ROUND, allocation.round, table.instance.round)
    require(allocation.digest == digest, Code.WRONG_DIGEST)
    octets = len(allocation.policy.encode())
    require(1 <= octets <= MAX_POLICY_OCTETS, Code.POLICY_NAME, octets)
    value = check_plan(table, allocation.pairs)
    require(value == from_u128(allocation.value), Code.VALUE_WRONG)
    if value * BASIS_POINTS < floor_bps * greedy_value:
        floor = ceil_div(floor_bps * greedy_value, BASIS_POINTS * GWEI)
        raise Refusal(Code.BELOW_FLOOR, value // GWEI, floor)
    for server, plan in accepted.items():
        require(plan != allocation.pairs, Code.DUPLICATE_PLAN, server)
    return value
