"""A scenario describes a deployment: the servers and their prices, the load from devices, and the faults to inject.

It is one TOML file, and the same file serves a platform in one process, in several, or in containers. It holds no
secrets. An unknown key or a value of the wrong type is refused, and the error names its path.
"""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal, TypeVar

import msgspec

from edgora.city.settings import CitySettings, DeviceSettings, Workload
from edgora.deploy.quantities import plain_numbers
from edgora.market.model.execution import U48_MAX, check_params, check_work_params
from edgora.market.model.rules import MAX_POLICY_OCTETS
from edgora.market.payments.stakes import required_stake_at
from edgora.ue.plan import Fleet, Refunds, draw_positions
from edgora.user_files import SMALL_FILE_BYTES, read_file
from edgora.wire.chain.coins import parse_address
from edgora.wire.consortium.genesis import ConsensusParams
from edgora.wire.errors import Refused
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market.gas import PricedParams
from edgora.wire.market.terms import DEFAULT_CREDIT
from edgora.wire.market.transactions import MarketParams
from edgora.wire.market.work import WorkParams
from edgora.wire.text import parse_toml
from edgora.wire.units import FINE_PER_WHOLE, ceil_div, fine_price, whole_price
from edgora.wire.urls import shown_url

if TYPE_CHECKING:
    from edgora.city.city import City

__all__ = [
    "MAX_STAKE_GWEI",
    "NEW_CONTRACT",
    "Chain",
    "Chaos",
    "Consortium",
    "Faults",
    "PlannedFault",
    "Ports",
    "Scenario",
    "Server",
    "Virtual",
    "load",
    "override",
    "parse",
]

P = TypeVar("P", MarketParams, ConsensusParams, WorkParams)

_BUNDLED_FOLDERS = (Path(__file__).with_name("scenarios"), Path(__file__).parents[2] / "scenarios")
"""The folder of the bundled scenarios: first its location in a wheel, then in a source checkout."""

_AUDIT_MAX_MS = 720_000
"""Long enough for two paced `_CITY_SERVERS` to audit two billion fuel, the most that such a server may hold at first."""

_SOLE_POLICY_TIMES = {"proposal_ms": 500, "solve_ms": 150}
"""A policy that is measured must not miss rounds, and in one process it shares an interpreter with all nodes."""

_SAME_KEYS = {"speed": "clock", "compute_w": "compute_w"}
"""Keys of `[device]`, and their older names in `[fleet.planning]`."""
_MIN_NODES = 4
_LEAST_MARGIN_MS = 150
"""About what a proposal, or the filing of a result, takes on one machine."""
_LIVE_SPEED = 2_000_000
"""The fuel/s that one machine can compute and check for each of many slots. Ten times as much is left unscaled."""

_DEFAULTS = {"ask": 0.02}
"""The stake follows the asks, so a scenario fixes them. A node finds the other terms from its machine."""
_PACED_DEFAULTS = {"capacity": 2_000_000_000, "slots": 2, "ask": 20, "forward": 1_000}

MAX_STAKE_GWEI = 2**32 - 1
"""The largest stake that a genesis document can require."""

_MAX_U64 = 2**64 - 1
"""The largest number that a genesis document can hold."""

_MAX_WINDOW = 16
"""The most blocks that the ledger can have in flight at once."""

_NEVER_ZERO = ("block_txs", "block_octets", "timeout_ms", "timeout_cap_ms", "checkpoint_every", "valid_blocks")
"""Consensus parameters that must be positive. If one of them is 0, no transaction is ever ordered."""

NEW_CONTRACT = "new"
"""The value of `chain.regions` that makes this consortium's deployer deploy the shared contract."""

Positive = Annotated[int, msgspec.Meta(ge=1)]
Seconds = Annotated[float, msgspec.Meta(gt=0, le=86_400)]


class Consortium(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    id: Positive = 1
    nodes: Annotated[int, msgspec.Meta(ge=4, le=64)] = 4
    """If unset, as many as there are `[[servers]]`. With workloads, 1 to 3 are filled up by nodes that only validate."""


class Chain(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    kind: Literal["auto", "anvil", "evm", "rpc"] = "auto"
    """`auto` uses anvil if it is installed, else an in-process EVM. `rpc` uses the running chain at `rpc_url`."""
    rpc_url: str = ""
    chain_id: Positive = 31337
    min_stake_gwei: Annotated[int, msgspec.Meta(ge=0, le=MAX_STAKE_GWEI)] = 1_000_000
    unbond_delay_s: Annotated[int, msgspec.Meta(ge=1, le=2**32 - 1)] = 14_400
    regions: str = ""
    """Address of a contract that several consortia share. "new" deploys one; empty uses an unshared contract."""

    def public(self) -> "Chain":
        """Return the settings as they may be stored or shown: `rpc_url` may hold a password or key."""
        return msgspec.structs.replace(self, rpc_url=shown_url(self.rpc_url))


class Ports(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """The first port of each kind; 0 picks free ports. Outside containers, all ports are on 127.0.0.1."""

    api: Annotated[int, msgspec.Meta(ge=0, le=65_000)] = 8100
    api_step: Positive = 10  # from one node's REST port to the next node's
    links: Annotated[int, msgspec.Meta(ge=0, le=65_000)] = 0  # the connections between nodes
    chain: Annotated[int, msgspec.Meta(ge=0, le=65_000)] = 0
    board: Annotated[int, msgspec.Meta(ge=0, le=65_000)] = 8080  # the platform's web page
    gateway: Annotated[int, msgspec.Meta(ge=0, le=65_000)] = 8070  # plain REST, with play money


class Faults(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """Fault injection from the web page."""

    allowed: bool = False
    """Enables fault injection. Never enable it with real money."""


class PlannedFault(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """One fault that `edgora chaos` injects. Faults may overlap in time."""

    at_s: Annotated[float, msgspec.Meta(ge=0)]
    """Start of the fault, in seconds after the first task."""
    for_s: Seconds
    """Duration of the fault, in seconds."""
    kind: Literal[
        "kill",
        "pause",
        "cut",
        "slow",
        "full_disk",
        "clock",
        "lost_chunk",
        "wrong_chunk",
        "full_mid_upload",
        "kill_mid_run",
    ]
    """The kind of fault. [Faults](troubles.md#faults) describes each kind."""
    nodes: tuple[int, ...]
    """The affected nodes. Killing all nodes restarts the whole platform."""
    peers: tuple[int, ...] = ()
    """For `cut` and `slow`: the nodes at the other end of the affected links. Empty means all other nodes."""
    one_way: bool = False
    """For `cut`: block only the traffic from `nodes` to `peers`."""
    ms: int = 0
    """For `slow`: the added latency. For `clock`: how far the clock is ahead, or behind if negative."""


class Chaos(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """The fault schedule of `edgora chaos`."""

    seconds: Seconds = 60.0
    """Length of the fault phase. All faults are healed by its end."""
    every_s: Annotated[float, msgspec.Meta(ge=1, le=86_400)] = 8.0
    """Mean time between the starts of two random faults."""
    faults: tuple[PlannedFault, ...] = ()
    """The faults to inject. If empty, random faults are generated from the scenario's seed."""
    programs: Annotated[int, msgspec.Meta(ge=0, le=64)] = 1
    """The users who run programs with files, beside the phones. There are none if all servers are paced."""


class Server(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """One edge server: what it sells, its prices and its position."""

    speed: Positive | None = None
    """If unset, the server sells its part of the machine, at the speed that it measures. If set, it is paced: it
    stands for a slower machine, with this many fuel per second in each slot.
    """
    capacity: Positive | None = None
    """The most fuel that it takes on at once. If unset, an hour of each core; paced, 2,000,000,000, or enough for the
    largest task of the workloads in each slot.
    """
    slots: Positive | None = None
    """The tasks that it runs in parallel. If unset, 4 for each core and at least 16; paced, 2."""
    ask: int | float | None = None
    """Asking price in gwei per Mfuel, with up to three decimals. If unset, 0.02; paced, 20."""
    uplink: Positive = 12_500_000
    """Uplink bandwidth, in bytes per second."""
    forward: Annotated[int, msgspec.Meta(ge=0)] | None = None
    """Forwarding fee, in wei per KiB. If unset, 1; paced, 1,000."""
    x_m: float = 0.0
    y_m: float = 0.0
    radio: bool = True
    """Whether phones connect to it. A cloud has no radio, and gets its tasks from other servers."""
    delay_ms: Annotated[int, msgspec.Meta(ge=0, le=10_000)] = 0
    """Its one-way delay to the other servers' network. The link between two servers has the sum of theirs."""
    compute_w: Annotated[float, msgspec.Meta(gt=0)] | None = None
    """Its power with all slots busy, in watts. If unset, `fleet.planning.server_compute_w`."""
    policy: str = "greedy-global"  # how its allocator assigns tasks to servers

    def __post_init__(self) -> None:
        for name, default in (_DEFAULTS if self.speed is None else _PACED_DEFAULTS).items():
            if getattr(self, name) is None:
                msgspec.structs.force_setattr(self, name, default)

    @property
    def fine_ask(self) -> int:
        """The ask in wei per fuel."""
        return fine_price(str(self.ask), "ask")

    def unpaced(self) -> "Server":
        """Return the server that sells its processor in place of this one: far more fuel, at a thousandth of the price."""
        if self.speed is None:
            return self
        ask, forward = whole_price(self.fine_ask) / FINE_PER_WHOLE, ceil_div(self.forward or 0, FINE_PER_WHOLE)
        return msgspec.structs.replace(self, speed=None, capacity=None, slots=None, ask=ask, forward=forward)

    def advert_settings(self) -> dict[str, Any]:
        """Return the keyword arguments for `node.host.settings.AdvertSettings`."""
        terms = {name: getattr(self, name) for name in ("speed", "capacity", "slots", "ask", "uplink", "forward")}
        return {name: value for name, value in terms.items() if value is not None} | {
            "position_m": [self.x_m, self.y_m]
        }

    def environment(self) -> dict[str, str]:
        """Return the advert settings as environment variables for a node."""
        return {f"EDGORA_ADVERT__{name.upper()}": str(value) for name, value in self.advert_settings().items()}


class Virtual(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """The model of the platform in [virtual time](../experiments.md). The times are those of a live platform."""

    thinking: Literal["stated", "measured"] = "stated"
    """`stated`: a policy takes `think_ms`, its budget is counted in steps, and a seed always gives the same bits.
    `measured`: it takes as long as it does on this machine, so a slow policy misses rounds.
    """
    think_ms: Annotated[int, msgspec.Meta(ge=0, le=3_600_000)] = 10
    """The stated time that a policy takes for a round."""
    plan_ms: Annotated[int, msgspec.Meta(ge=0, le=3_600_000)] = 500
    """The stated time that a planner takes for a plan of `fleet.allocation`."""
    steps: Annotated[int, msgspec.Meta(ge=1, le=10**9)] = 200
    """The stated budget of a solver: how often it may ask whether time is left."""
    commit_ms: Annotated[int, msgspec.Meta(ge=1, le=60_000)] = 40
    """From a block's proposal until the servers have executed it, without the delays of links."""
    request_ms: Annotated[int, msgspec.Meta(ge=0, le=60_000)] = 30
    """The processor time of one request, from a phone or between servers."""
    start_ms: Annotated[int, msgspec.Meta(ge=0, le=60_000)] = 30
    """What a server needs to open an input, start the sandbox and seal the result."""
    processor_speed: Positive = 1_000_000_000
    """The fuel per second of a server that states no `speed`."""
    call_ms: Annotated[float, msgspec.Meta(ge=0, le=60_000)] = 4.0
    """What a call in a channel takes beyond its computing: sealing, signing and starting the sandbox."""


class Scenario(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    name: str = "city"
    seed: Annotated[int, msgspec.Meta(ge=0)] = 7
    consortium: Consortium = Consortium()
    chain: Chain = Chain()
    ports: Ports = Ports()
    faults: Faults = Faults()
    chaos: Chaos = Chaos()
    servers: tuple[Server, ...] = ()
    """One entry for each node. If empty, the servers of the built-in city are used."""
    paced: bool = False
    """Gives the servers of the built-in city stated speeds of 2 to 4 million fuel a second, and asks of 12 to 24."""
    models: tuple[str, ...] = ()
    """The models that all servers install and run natively ([own models](../models.md)). Each is classify, embed,
    detect, chat or transcribe, a name on Hugging Face, or a file or folder, which is first looked for beside the scenario.
    """
    fleet: Fleet = Fleet()  # the simulated UEs
    city: CitySettings = CitySettings()  # how they move, hear and drain
    workloads: tuple[Workload, ...] = ()
    """Classes of tasks. If there are any, they replace the fleet's `tasks` and `kernels`, and the table `plan`."""
    virtual: Virtual = Virtual()
    plan: Refunds = Refunds()  # the tasks that are meant to end in a refund
    market: dict[str, int | str] = {}
    """Parameters of the market that differ from their defaults (market.md 9)."""
    consensus: dict[str, int | str] = {}
    work: dict[str, int | str] | None = None
    """Parameters of work rounds (market.md 11) that differ from their defaults. No table means no work rounds."""
    policy: str = ""
    """The one policy that decides every round, exactly as it says: a solver, `PAPER:SOLVER` or `module:object`. If it
    fails, the run ends. If empty or `default`, the servers' policies compete with each other and the built-in greedy.
    """
    enforce: bool = False
    """Makes live servers as slow as the scenario says: in their speed, their uplink, and the delay between them."""
    platform: Literal["market", "ideal"] = "market"
    """`ideal` has only servers and a queue: no rounds, slack, credit, sealing or ledger. It turns `enforce` on."""
    device: DeviceSettings = DeviceSettings()  # each phone's processor and policy
    policy_grants: bool = False
    """Lets `policy`, one of baas, also grant the hash power of work rounds. It sets `work.prefer` and server 0's policy."""

    def __post_init__(self) -> None:
        planning, replace = self.fleet.planning, msgspec.structs.replace
        clock, compute_w = self.device.speed or planning.clock, self.device.compute_w or planning.compute_w
        planning = replace(planning, clock=clock, compute_w=compute_w)
        msgspec.structs.force_setattr(self, "fleet", replace(self.fleet, planning=planning))
        msgspec.structs.force_setattr(self, "enforce", self.enforce or self.platform == "ideal")

    @property
    def sellers(self) -> int:
        """The number of servers that take tasks. Further nodes only validate."""
        return len(self.servers) or self.consortium.nodes

    @property
    def fuel_scale(self) -> int:
        """How many of a workload's fuel one live fuel stands for. No single machine has the gigahertz of a city."""
        if not (self.workloads and self.enforce and self.is_paced) or self.fleet.mining.policy:
            return 1
        scale = max(self.server(index).speed or 0 for index in range(self.sellers)) // _LIVE_SPEED
        return scale if scale > 10 else 1

    def public(self) -> "Scenario":
        """Return the scenario as it may be stored or shown."""
        return msgspec.structs.replace(self, chain=self.chain.public())

    def server(self, index: int) -> Server:
        """Return the server of a node. One without a table of its own is paced if the others are."""
        if index < len(self.servers):
            return self.servers[index]
        if self.servers and index < _MIN_NODES:  # it has capacity for no task
            fastest = max(self.servers, key=lambda server: server.speed or 0)  # so that it can audit every task
            return msgspec.structs.replace(
                self.servers[0], speed=self.servers[0].speed and fastest.speed, capacity=1, slots=1, radio=False
            )
        paced = _CITY_SERVERS[index % len(_CITY_SERVERS)]
        return paced if self.is_paced else paced.unpaced()

    def build_city(self) -> "City":
        """Return the city of this scenario and seed. Raises Refused for a model that cannot be made."""
        import numpy as np  # a node reads a scenario too, and needs none of these

        from edgora.city.city import City, Phones, Site
        from edgora.ue.radio import draw_fading

        fleet, ids = self.fleet, range(self.consortium.nodes)
        sites = [
            Site(
                server.x_m,
                server.y_m,
                server.radio,
                server.delay_ms,
                speed=server.speed or self.virtual.processor_speed,
                slots=((server.slots or 1) if server.speed or self.platform == "ideal" else 1) * (index < self.sellers),
                uplink=server.uplink,
            )
            for index, server in enumerate(map(self.server, ids))
        ]
        fading = [list(factors.values()) for factors in draw_fading(fleet, self.seed, ids)]
        starts = draw_positions(fleet, self.seed)
        phones = Phones(starts, fleet.area_m, fleet.bandwidth_hz, fleet.power_w, np.array(fading) if fading else None)
        return City(self.city, self.workloads, sites, phones, self.seed)

    def advert_settings(self, index: int) -> dict[str, Any]:
        """Return a node's keyword arguments for `node.host.settings.AdvertSettings`."""
        scale = {"fuel_scale": self.fuel_scale} if self.fuel_scale > 1 else {}
        return self.server(index).advert_settings() | ({"enforce": True} if self.enforce else {}) | scale

    def environment(self, index: int) -> dict[str, str]:
        """Return a node's advert settings as environment variables."""
        scale = {"EDGORA_ADVERT__FUEL_SCALE": str(self.fuel_scale)} if self.fuel_scale > 1 else {}
        return self.server(index).environment() | ({"EDGORA_ADVERT__ENFORCE": "true"} if self.enforce else {}) | scale

    def delays_ms(self, index: int) -> tuple[int, ...]:
        """Return the one-way delay that a live node keeps to each founder; () without `enforce`."""
        founders = range(self.consortium.nodes if self.enforce else 0)
        return tuple((self.server(index).delay_ms + self.server(peer).delay_ms) * (peer != index) for peer in founders)

    @property
    def is_study(self) -> bool:
        """Whether the scenario measures something, so that a missed deadline is a result and not a fault."""
        return bool(self.policy or self.workloads or self.enforce)

    def unpaced(self) -> "Scenario":
        """Return the scenario in which every server sells its processor."""
        return msgspec.structs.replace(self, paced=False, servers=tuple(server.unpaced() for server in self.servers))

    @property
    def is_paced(self) -> bool:
        """Whether no server sells its processor."""
        return all(server.speed for server in self.servers) if self.servers else self.paced

    @property
    def max_fine_ask(self) -> int:
        """The highest ask of a founder, in wei per fuel."""
        return max(self.server(i).fine_ask for i in range(self.consortium.nodes))

    def market_params(self) -> MarketParams:
        # `max_faulty` gives f, the number of faulty validators that PBFT tolerates.
        faulty = max_faulty(self.consortium.nodes)
        defaults = {"auditors": max(1, faulty), "audit_max_ms": _AUDIT_MAX_MS, "file_ms": 10_000 * (faulty + 1)}
        sole: dict[str, int | str] = {}
        if self.policy:
            defaults |= _SOLE_POLICY_TIMES
            sole = {"prefer": self.policy, "floor_bps": 0}
        if self.workloads:
            defaults |= self._market_for_workloads()
        priced = _with_changes(PricedParams, {**defaults, **self.market, **sole}, "market")
        if not self.is_paced and "credit0" not in self.market:
            priced = msgspec.structs.replace(priced, credit0=self._default_credit(priced))
        if priced.gas_price:
            return priced
        # Without a gas price, drop the fields that `PricedParams` adds.
        return MarketParams(**{name: getattr(priced, name) for name in MarketParams.__struct_fields__})

    @property
    def _least_deadline_ms(self) -> int:
        """Of the tasks that wait for the ledger. Calls in a channel do not."""
        return min((w.least_deadline_ms for w in self.workloads if not w.channel), default=U48_MAX)

    def _market_for_workloads(self) -> dict[str, int]:
        """Return defaults with which margins leave short deadlines their time, and credit keeps no slot empty."""
        usual = MarketParams()
        margin_ms = min(usual.slack_ms, max(_LEAST_MARGIN_MS, self._least_deadline_ms // 10))
        defaults = {"slack_ms": margin_ms}
        if self.policy and not {"proposal_ms", "solve_ms"} & self.market.keys():
            defaults |= {"proposal_ms": margin_ms, "solve_ms": max(usual.solve_ms, 3 * margin_ms // 10)}
        if self.is_paced and "credit0" not in self.market:
            credit = max(usual.credit0, *(self.server(index).capacity or 0 for index in range(self.sellers)))
            defaults |= {"credit0": min(credit, U48_MAX), "probe": min(credit, U48_MAX)}
        return defaults

    def _default_credit(self, params: MarketParams) -> int:
        """Return the credit for the largest task, or as much as the largest stake covers at high asks or rare audits."""
        if not params.audit_bps:
            return DEFAULT_CREDIT
        stake_wei = required_stake_at(msgspec.structs.replace(params, credit0=DEFAULT_CREDIT), self.max_fine_ask)
        covered = DEFAULT_CREDIT * MAX_STAKE_GWEI * 10**9 // (stake_wei + 1)
        return max(params.credit0, min(DEFAULT_CREDIT, covered))

    def consensus_params(self) -> ConsensusParams:
        gap_ms = min(ConsensusParams().block_gap_ms, self._least_deadline_ms // 40)  # a task waits for four blocks
        return _with_changes(ConsensusParams, {"block_gap_ms": gap_ms, **self.consensus}, "consensus")

    def work_params(self) -> WorkParams | None:
        return None if self.work is None else _with_changes(WorkParams, self.work, "work")


# The built-in city, paced: a fast, expensive server in the middle, and slower, cheaper ones around it. An ordinary
# laptop sustains these speeds for any WASM module. By default the city has their `unpaced` forms.
_CITY_SERVERS = (
    Server(speed=4_000_000, ask=24, x_m=200, y_m=200, policy="exact"),
    Server(speed=2_500_000, ask=16, x_m=60, y_m=80),
    Server(speed=3_000_000, ask=20, x_m=340, y_m=90, policy="random"),
    Server(speed=2_000_000, ask=12, x_m=180, y_m=350, policy="exact"),
)


def _with_changes(kind: type[P], changes: Mapping[str, object], table: str) -> P:
    """Return the defaults of `kind` with `changes` applied. `table` names the TOML table in error messages."""
    field_types = {f.name: f.type for f in msgspec.structs.fields(kind)}
    for name, value in changes.items():
        path = f"{table}.{name}"
        if name not in field_types:
            raise Refused(f"{path} is not a parameter; known: {', '.join(sorted(field_types))}", field=path)
        if not isinstance(value, field_types[name]) or isinstance(value, bool):
            raise Refused(f"{path} is {value!r}; expected {field_types[name].__name__}", field=path)
        if isinstance(value, int) and not 0 <= value <= _MAX_U64:
            raise Refused(f"{path} is {value}; it must be within 0..{_MAX_U64:,}", field=path)
    return msgspec.structs.replace(kind(), **changes)


def parse(tables: Mapping[str, Any]) -> Scenario:
    """Build and validate a scenario from decoded TOML. Raises Refused with the path of the first invalid field."""
    tables = plain_numbers(tables)
    if tables.get("policy") == "default":  # a sweep cannot name the empty text
        tables = {**tables, "policy": ""}
    sellers = _count_sellers(tables)
    if sellers is not None:
        tables = {**tables, "consortium": {**tables.get("consortium", {}), "nodes": max(_MIN_NODES, sellers)}}
    try:
        scenario = msgspec.convert(tables, Scenario)
    except msgspec.ValidationError as error:
        sentence, _, path = str(error).partition(" - at ")
        raise Refused(f"scenario: {sentence} at {path or '$'}", field=path.strip("`$.") or None) from None
    sellers = sellers or scenario.consortium.nodes
    if scenario.servers and len(scenario.servers) != sellers:
        raise Refused(
            f"scenario: {len(scenario.servers)} servers for consortium.nodes = {sellers}; "
            "give one [[servers]] table per node, or none",
            field="servers",
        )
    for index, server in enumerate(scenario.servers):
        fine_price(str(server.ask), f"servers.{index}.ask")
    if scenario.device.policy != "any" and not scenario.workloads:
        raise Refused("device.policy decides the tasks of workloads", field="device.policy", fix="add [[workloads]]")
    for key, older in _SAME_KEYS.items():
        value, other = getattr(scenario.device, key), tables.get("fleet", {}).get("planning", {}).get(older)
        if value and other and value != other:
            detail = f"device.{key} is {value}, and fleet.planning.{older}, which means the same, is {other}"
            raise Refused(detail, field=f"device.{key}", fix="leave one of them out")
    scenario = _with_servers(scenario, sellers, tables.get("servers", ()))
    if scenario.policy_grants:
        scenario = _with_granting_policy(scenario)
    _check_rules(scenario)
    return scenario


def _with_granting_policy(scenario: Scenario) -> Scenario:
    """Return the scenario in which the first server proposes the grants of `policy`, and the ledger prefers them."""
    if not scenario.policy:
        raise Refused("policy_grants is true, and there is no policy", field="policy_grants", fix="name a policy")
    first, *others = map(scenario.server, range(scenario.sellers))
    servers = (msgspec.structs.replace(first, policy=scenario.policy), *others)
    return msgspec.structs.replace(scenario, servers=servers, work={**(scenario.work or {}), "prefer": scenario.policy})


def _count_sellers(tables: Mapping[str, Any]) -> int | None:
    """Return how many servers the tables ask for; None if they do not say, or say what is refused later."""
    consortium, servers = tables.get("consortium", {}), tables.get("servers", [])
    if not (isinstance(consortium, dict) and isinstance(servers, list)):
        return None
    least = 1 if tables.get("workloads") or tables.get("platform") == "ideal" else _MIN_NODES
    count = consortium.get("nodes", len(servers))
    if count == _MIN_NODES and least <= len(servers) < count:  # as a run folder stores it
        return len(servers)
    return count if type(count) is int and count >= least else None


def _with_servers(scenario: Scenario, sellers: int, stated: Sequence[Mapping[str, Any]]) -> Scenario:
    """Return the scenario with so many servers. One that states no capacity can fill its slots with any of the tasks."""
    servers = [scenario.server(index) for index in range(sellers)]
    for index, server in enumerate(servers):
        if scenario.workloads and server.speed and not (stated and stated[index].get("capacity")):
            # A task weighs a slot's share rounded up, so the last slot needs a capacity that divides evenly.
            slots, largest = server.slots or 1, max(workload.most_fuel for workload in scenario.workloads)
            share = min(max(largest, ceil_div(server.capacity or 0, slots)), U48_MAX // slots)
            servers[index] = msgspec.structs.replace(server, capacity=slots * share)
    is_same = servers == [scenario.server(index) for index in range(scenario.sellers)]
    return scenario if is_same else msgspec.structs.replace(scenario, servers=tuple(servers))


def _check_rules(scenario: Scenario) -> None:
    """Refuse parameters with which the consortium could not work."""
    consensus = scenario.consensus_params()
    limits = [  # (name, value, maximum)
        ("consortium.id", scenario.consortium.id, _MAX_U64),
        ("chain.chain_id", scenario.chain.chain_id, _MAX_U64),
        ("consensus.window", consensus.window, _MAX_WINDOW),
        *((f"consensus.{name}", getattr(consensus, name), _MAX_U64) for name in _NEVER_ZERO),
    ]
    for name, value, maximum in limits:
        if not 1 <= value <= maximum:
            raise Refused(f"{name} is {value}; it must be within 1..{maximum:,}", field=name)
    if len(scenario.policy.encode()) > MAX_POLICY_OCTETS:
        detail = f"policy {scenario.policy} has a name of over {MAX_POLICY_OCTETS} bytes"
        raise Refused(detail, field="policy", fix="give its module or class a shorter name")
    if scenario.chain.regions not in {"", NEW_CONTRACT}:
        parse_address(scenario.chain.regions, "chain.regions")
    work = scenario.work_params()
    try:
        check_params(scenario.market_params(), scenario.consortium.nodes)
        if work is not None:
            check_work_params(work)
    except ValueError as error:
        raise Refused(f"scenario: {error}", field="market") from None


def override(tables: dict[str, Any], settings: Sequence[str]) -> dict[str, Any]:
    """Apply `a.b=value` settings to decoded TOML, in place. A value is parsed as JSON, or else taken as a string.

    A number in the path indexes an array of tables: `servers.0.speed` is the speed of the first server.
    """
    for setting in settings:
        path, equals, text = setting.partition("=")
        if not equals:
            raise Refused(f"--set {setting}: expected key=value", field=path)
        try:
            value = msgspec.json.decode(text)
        except (msgspec.DecodeError, RecursionError):
            value = text
        *parents, leaf = path.split(".")
        table: Any = tables
        for name in parents:
            if isinstance(table, list):  # e.g. servers.0.speed
                is_index = name in map(str, range(len(table)))
                table = table[int(name)] if is_index else None  # None is refused below
            elif name.isdecimal():
                parent_path = path.partition(f".{name}.")[0]
                raise Refused(
                    f"--set {setting}: the scenario has no [[{parent_path}]] tables",
                    field=path,
                    fix="take a scenario file that has them, such as --scenario papers",
                )
            else:
                table = table.setdefault(name, {})
            if not isinstance(table, dict | list):
                raise Refused(f"--set {setting}: {name} is not a table", field=path)
        if isinstance(table, list):
            raise Refused(f"--set {setting}: {parents[-1]} is not a table", field=path, fix=f"{parents[-1]}.0.{leaf}")
        table[leaf] = value
        for key, older in _SAME_KEYS.items():  # a setting replaces the file's value under either name
            with suppress(KeyError, TypeError):
                if path == f"device.{key}":
                    del tables["fleet"]["planning"][older]
                elif path == f"fleet.planning.{older}":
                    del tables["device"][key]
    return tables


def _find_file(name: Path) -> Path:
    """Return `name` if that file exists, else the bundled scenario of that name if there is one, else `name`."""
    candidates = (name, *(folder / f"{name}{suffix}" for folder in _BUNDLED_FOLDERS for suffix in (".toml", "")))
    return next((path for path in candidates if path.is_file()), name)


def _beside(scenario: Path, name: str) -> str:
    """Return the full path of what has this name beside a scenario, or else the name."""
    return str((scenario.parent / name).absolute()) if name and os.path.exists(scenario.parent / name) else name  # noqa: PTH110 - Path.exists raises for a long name


def _lower_keys(value: Any) -> Any:
    """Convert all keys to lower case, recursively. Scenario keys are all in lower case."""
    if isinstance(value, dict):
        spellings: dict[str, str] = {}
        for key in value:
            if (other := spellings.setdefault(key.lower(), key)) != key:
                detail = f"the keys {other} and {key} are one, because a scenario ignores letter case"
                raise Refused(detail, field=key, fix="rename or remove one of them")
        return {key.lower(): _lower_keys(inner) for key, inner in value.items()}
    return [_lower_keys(inner) for inner in value] if isinstance(value, list) else value


def load(path: Path | None, settings: Sequence[str] = ()) -> Scenario:
    """Load a scenario from a file or by bundled name, and apply `--set` overrides. None gives the default scenario."""
    tables: dict[str, Any] = {}
    if path is not None:
        path = _find_file(path)
        tables = _lower_keys(parse_toml(read_file(path, SMALL_FILE_BYTES, "scenario"), f"scenario {path}", "scenario"))
        if path.is_file() and not path.stat().st_size:
            raise Refused(
                f"scenario {path} is empty", field="scenario", fix="leave --scenario out for the default city"
            )
        if isinstance(models := tables.get("models"), list):
            tables["models"] = [_beside(path, model) if isinstance(model, str) else model for model in models]
    return parse(override(tables, settings))
