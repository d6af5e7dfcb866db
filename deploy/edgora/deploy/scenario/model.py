"""`Scenario` joins all tables, and derives from them each node's terms, the ledger's parameters and the city."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Annotated, Any, Literal

import msgspec

from edgora.city.settings import CitySettings, DeviceSettings, Group, Workload, model_name
from edgora.deploy.scenario.tables import (
    CITY_SERVERS,
    MAX_NODES,
    MAX_STAKE_GWEI,
    MAX_U64,
    MIN_NODES,
    Chain,
    Chaos,
    Consortium,
    Faults,
    Ports,
    Server,
    Virtual,
)
from edgora.market.model.execution import U48_MAX
from edgora.market.payments.stakes import required_stake_at
from edgora.ue.plan import Fleet, Refunds, draw_positions
from edgora.wire.consortium.genesis import ConsensusParams
from edgora.wire.errors import Refused
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market.gas import PricedParams
from edgora.wire.market.terms import DEFAULT_CREDIT
from edgora.wire.market.transactions import MarketParams
from edgora.wire.market.work import WorkParams

if TYPE_CHECKING:
    from edgora.city.city import City


_AUDIT_MAX_MS = 720_000
"""Long enough for two paced `CITY_SERVERS` to audit two billion fuel, the most that such a server may hold at first."""

_SOLE_POLICY_TIMES = {"proposal_ms": 500, "solve_ms": 150}
"""A policy that is measured must not miss rounds, and in one process it shares an interpreter with all nodes."""

_LEAST_MARGIN_MS = 150
"""About what a proposal, or the filing of a result, takes on one machine."""
_LIVE_SPEED = 2_000_000
"""The fuel/s that one machine can compute and check for each of many slots. Ten times as much is left unscaled."""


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
    """Kinds of task. If there are any, they replace the fleet's `tasks` and `kernels`, and the table `plan`."""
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
    A table adds options, as in `{ model = "qlearning", rate = 0.9 }`. That policy's name is `qlearning rate=0.9`.
    """
    enforce: bool = False
    """Makes live servers as slow as the scenario says: in their speed, their uplink, and the delay between them."""
    platform: Literal["market", "ideal"] = "market"
    """`ideal` has only servers and a queue: no rounds, slack, credit, sealing or ledger. It turns `enforce` on."""
    device: DeviceSettings = DeviceSettings()  # each phone's processor and policy
    policy_grants: bool = False
    """Lets `policy`, one of baas, also grant the hash power of work rounds. It sets `work.prefer` and server 0's policy."""
    groups: tuple[Group, ...] = ()
    """Kinds of phones that differ, arrive and leave. Unless `fleet.ues` asks for more, there are no other phones."""

    def __post_init__(self) -> None:
        planning, replace = self.fleet.planning, msgspec.structs.replace
        clock, compute_w = self.device.speed or planning.clock, self.device.compute_w or planning.compute_w
        if self.device.kappa:
            compute_w = self.device.kappa * clock**3
        planning = replace(planning, clock=clock, compute_w=compute_w)
        msgspec.structs.force_setattr(self, "fleet", replace(self.fleet, planning=planning))
        msgspec.structs.force_setattr(self, "enforce", self.enforce or self.platform == "ideal")

    @property
    def sellers(self) -> int:
        """The number of servers that take tasks. Further nodes only validate."""
        return len(self.servers) or self.consortium.nodes

    @property
    def virtual_validators(self) -> int:
        """The number of nodes that validate in virtual time. In a live run, all do."""
        return self.virtual.validators or self.consortium.nodes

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
        if self.servers and index < MIN_NODES:  # it has capacity for no task
            fastest = max(self.servers, key=lambda server: server.speed or 0)  # so that it can audit every task
            return msgspec.structs.replace(
                self.servers[0],
                speed=self.servers[0].speed and fastest.speed,
                capacity=1,
                slots=1,
                radio=False,
                slowdown=msgspec.UNSET,
            )
        paced = CITY_SERVERS[index % len(CITY_SERVERS)]
        return paced if self.is_paced else paced.unpaced()

    def check_sellers(self, *, as_nodes: bool = False) -> None:
        """Refuse more servers than a consortium can have, unless they only need to be ideal, or too few to validate."""
        if self.virtual_validators > self.consortium.nodes:
            detail = f"virtual.validators is {self.virtual_validators}, and there are {self.consortium.nodes} nodes"
            raise Refused(detail, field="virtual.validators", fix="lower it, or add servers")
        if self.sellers > MAX_NODES and (as_nodes or self.platform != "ideal" or self.fleet.allocation):
            detail = f"there are {self.sellers:,} servers, and a market or a fleet.allocation has at most {MAX_NODES}"
            fix = f'take fewer, as by count = {MAX_NODES} beside a file; or write platform = "ideal", with no other --time'
            raise Refused(detail, field="servers", fix=fix)

    def build_city(self) -> "City":
        """Return the city of this scenario and seed. Raises Refused for a model that cannot be made."""
        import numpy as np  # a node reads a scenario too, and needs none of these

        from edgora.city.city import City, Phones, Site
        from edgora.city.groups import Profile, draw_profiles
        from edgora.ue.radio import draw_fading

        self.check_sellers()
        fleet, ids = self.fleet, range(max(self.consortium.nodes, self.sellers))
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
        usual = Profile(fleet.planning.clock, fleet.planning.compute_w, fleet.power_w, self.city.battery_j)
        profiles = draw_profiles(self.groups, usual, self.device.kappa, fleet.ues, self.seed)
        phones = Phones(
            starts,
            fleet.area_m,
            fleet.bandwidth_hz,
            fleet.power_w,
            profiles,
            self.groups,
            np.array(fading) if fading else None,
        )
        return City(self.city, self.workloads, sites, phones, self.seed, has_grants=bool(fleet.allocation))

    def advert_settings(self, index: int) -> dict[str, Any]:
        """Return a node's keyword arguments for `node.host.settings.AdvertSettings`."""
        scale = {"fuel_scale": self.fuel_scale} if self.fuel_scale > 1 else {}
        return self.server(index).advert_settings() | ({"enforce": True} if self.enforce else {}) | scale

    def environment(self, index: int) -> dict[str, str]:
        """Return a node's advert settings as environment variables."""
        scale = {"EDGORA_ADVERT__FUEL_SCALE": str(self.fuel_scale)} if self.fuel_scale > 1 else {}
        return self.server(index).environment() | ({"EDGORA_ADVERT__ENFORCE": "true"} if self.enforce else {}) | scale

    def delays_ms(self, index: int) -> tuple[float, ...]:
        """Return the one-way delay that a live node keeps to each founder; () without `enforce`."""
        founders = range(self.consortium.nodes if self.enforce else 0)
        return tuple((self.server(index).delay_ms + self.server(peer).delay_ms) * (peer != index) for peer in founders)

    @property
    def is_study(self) -> bool:
        """Whether the scenario measures something, so that a missed deadline is a result and not a fault."""
        return bool(self.policy or self.workloads or self.enforce)

    @property
    def phones_decide(self) -> bool:
        """Whether any phone chooses where its tasks run."""
        return self.device.policy != "any" or any((group.policy or "any") != "any" for group in self.groups)

    @property
    def follows_files(self) -> bool:
        """Whether any phone takes its positions from a file."""
        return "file" in map(model_name, (self.city.mobility, *(group.mobility or "" for group in self.groups)))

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

    def market_params(self, validators: int | None = None) -> MarketParams:
        # `max_faulty` gives f, the number of faulty validators that PBFT tolerates.
        faulty = max_faulty(validators or self.consortium.nodes)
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
        self.check_sellers(as_nodes=True)
        gap_ms = min(ConsensusParams().block_gap_ms, self._least_deadline_ms // 40)  # a task waits for four blocks
        return _with_changes(ConsensusParams, {"block_gap_ms": gap_ms, **self.consensus}, "consensus")

    def work_params(self) -> WorkParams | None:
        return None if self.work is None else _with_changes(WorkParams, self.work, "work")


def _with_changes[P: (MarketParams, ConsensusParams, WorkParams)](
    kind: type[P], changes: Mapping[str, object], table: str
) -> P:
    """Return the defaults of `kind` with `changes` applied. `table` names the TOML table in error messages."""
    field_types = {f.name: f.type for f in msgspec.structs.fields(kind)}
    for name, value in changes.items():
        path = f"{table}.{name}"
        if name not in field_types:
            raise Refused(f"{path} is not a parameter; known: {', '.join(sorted(field_types))}", field=path)
        if not isinstance(value, field_types[name]) or isinstance(value, bool):
            raise Refused(f"{path} is {value!r}; expected {field_types[name].__name__}", field=path)
        if isinstance(value, int) and not 0 <= value <= MAX_U64:
            raise Refused(f"{path} is {value}; it must be within 0..{MAX_U64:,}", field=path)
    return msgspec.structs.replace(kind(), **changes)
