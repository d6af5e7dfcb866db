"""The scenario's tables that describe the platform. Those of the devices are in `ue.plan` and `city.settings`."""

from typing import Annotated, Any, Literal

import msgspec

from edgora.city.settings import Kappa, Model
from edgora.wire.units import FINE_PER_WHOLE, ceil_div, fine_price, whole_price
from edgora.wire.urls import shown_url

MIN_NODES, MAX_NODES = 4, 64
MAX_IDEAL_SERVERS = 1_000
"""An ideal platform has no consensus, which is what limits the nodes."""

_DEFAULTS = {"ask": 0.02}
"""The stake follows the asks, so a scenario fixes them. A node finds the other terms from its machine."""
_PACED_DEFAULTS = {"capacity": 2_000_000_000, "slots": 2, "ask": 20, "forward": 1_000}

MAX_STAKE_GWEI = 2**32 - 1
"""The largest stake that a genesis document can require."""

MAX_U64 = 2**64 - 1
"""The largest number that a genesis document can hold."""

NEW_CONTRACT = "new"
"""The value of `chain.regions` that makes this consortium's deployer deploy the shared contract."""

Positive = Annotated[int, msgspec.Meta(ge=1)]
_WorkMs = Annotated[float, msgspec.Meta(ge=0, le=1_000)]
Seconds = Annotated[float, msgspec.Meta(gt=0, le=86_400)]


class Consortium(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    id: Positive = 1
    nodes: Annotated[int, msgspec.Meta(ge=MIN_NODES, le=MAX_NODES)] = 4
    """If unset, as many as there are `[[servers]]`. With workloads, 1 to 3 are filled up by nodes that only validate."""
    sellers: Literal["open", "approved"] = "open"
    """Who may sell, and so read inputs: anybody with a stake, or those whom a quorum approves. A quorum can change it."""


class Chain(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    kind: Literal["auto", "anvil", "evm", "rpc", "ganache"] = "auto"
    """`auto` uses anvil if it is installed, else an in-process EVM. `rpc` uses the running chain at `rpc_url`.
    `ganache` starts ganache, which npm fetches if it is missing.
    """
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
    chain: Annotated[int, msgspec.Meta(ge=0, le=65_000)] = 0  # with 0, `edgora up` tries 8545 first
    board: Annotated[int, msgspec.Meta(ge=0, le=65_000)] = 8080  # the platform's web page
    gateway: Annotated[int, msgspec.Meta(ge=0, le=65_000)] = 8070  # plain REST, with play money
    allocator: Annotated[int, msgspec.Meta(ge=0, le=65_000)] = 8190  # the papers' solvers and jobs, by REST


class Faults(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """Fault injection from the web page."""

    allowed: bool = False
    """Enables fault injection. Never enable it with real money."""


class PlannedFault(msgspec.Struct, forbid_unknown_fields=True, kw_only=True, frozen=True):
    """One fault that `edgora chaos` or a live experiment injects. Faults may overlap in time."""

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
        "equivocate",
        "false_allocation",
        "false_result",
        "false_seal",
        "false_slow",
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
    """The fault schedule of `edgora chaos`. A live experiment follows only `faults`."""

    seconds: Seconds = 60.0
    """Length of the fault phase. All faults are healed by its end."""
    every_s: Annotated[float, msgspec.Meta(ge=1, le=86_400)] = 8.0
    """Mean time between the starts of two random faults."""
    faults: tuple[PlannedFault, ...] = ()
    """The faults to inject. If empty, `edgora chaos` draws them from the scenario's seed."""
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
    delay_ms: Annotated[int, msgspec.Meta(ge=0, le=10_000)] | Annotated[float, msgspec.Meta(ge=0, le=10_000)] = 0
    """Its one-way delay to the other servers' network. Messages and files between two servers take the sum of theirs."""
    compute_w: Annotated[float, msgspec.Meta(gt=0)] | None = None
    """Its power with all slots busy, in watts. If unset, `fleet.planning.server_compute_w`."""
    policy: str = "greedy-global"  # how its allocator assigns tasks to servers
    kappa: Kappa | None = None
    """In place of `compute_w`: its chips' energy constant. A cycle takes kappa x speed^2 joules."""
    pricing: Model | None = None
    """The [policy that sets its ask](markets.md) during a study: `load` or `module:object`. `ask` is then its cost."""
    slowdown: Annotated[float, msgspec.Meta(ge=1, le=1_000)] | msgspec.UnsetType = msgspec.UNSET  # 0.10.0 lacks the key
    """With `enforce`, its runs take so many times as long as its advertised speed promises."""

    def __post_init__(self) -> None:
        if self.kappa and (self.compute_w or not self.speed):
            raise ValueError("kappa needs a speed, and replaces compute_w; state just speed and kappa")
        for name, default in (_DEFAULTS if self.speed is None else _PACED_DEFAULTS).items():
            if getattr(self, name) is None:
                msgspec.structs.force_setattr(self, name, default)

    @property
    def full_w(self) -> float | None:
        """Its power with all slots busy, if it states that or `kappa`."""
        return self.kappa * self.speed**3 * (self.slots or 1) if self.kappa and self.speed else self.compute_w

    @property
    def run_factor(self) -> float:
        """Its `slowdown`, or 1."""
        return self.slowdown or 1.0

    @property
    def fine_ask(self) -> int:
        """The ask in wei per fuel."""
        return fine_price(str(self.ask), "ask")

    def unpaced(self) -> "Server":
        """Return the server that sells its processor in place of this one: far more fuel, at a thousandth of the price."""
        if self.speed is None:
            return self
        ask, forward = whole_price(self.fine_ask) / FINE_PER_WHOLE, ceil_div(self.forward or 0, FINE_PER_WHOLE)
        return msgspec.structs.replace(
            self, speed=None, capacity=None, slots=None, ask=ask, forward=forward, kappa=None, compute_w=self.full_w
        )

    def advert_settings(self) -> dict[str, Any]:
        """Return the keyword arguments for `node.host.settings.AdvertSettings`."""
        terms = {name: getattr(self, name) for name in ("speed", "capacity", "slots", "ask", "uplink", "forward")}
        terms["slowdown"] = self.slowdown or None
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
    commit_ms: Annotated[int, msgspec.Meta(ge=0, le=60_000)] = 20
    """What a block takes beyond its [links and work](ledger_model.md): the waits for disks, and for a shared machine."""
    request_ms: Annotated[int, msgspec.Meta(ge=0, le=60_000)] = 30
    """The processor time of one request, from a phone or between servers."""
    start_ms: Annotated[int, msgspec.Meta(ge=0, le=60_000)] = 30
    """What a server needs to open an input, start the sandbox and seal the result."""
    processor_speed: Positive = 1_000_000_000
    """The fuel per second of a server that states no `speed`."""
    call_ms: Annotated[float, msgspec.Meta(ge=0, le=60_000)] = 4.0
    """What a call in a channel takes beyond its computing: sealing, signing and starting the sandbox."""
    validators: Annotated[int, msgspec.Meta(ge=MIN_NODES, le=MAX_NODES)] | None = None
    """How many servers validate, counted from the first. The others sell, and follow the ledger. If unset, all do."""
    consensus_bits_s: Annotated[float, msgspec.Meta(ge=1_000)] | None = None
    """The rate at which each server sends the ledger's messages. If unset, its `uplink`; without `enforce`, no limit."""
    sign_ms: _WorkMs = 0.035
    """A validator's processor time to sign a proposal or a vote."""
    verify_ms: _WorkMs = 0.05
    """Its time to verify one signature: of a vote, of a transaction, or inside a transaction."""
    message_ms: _WorkMs = 0.04
    """Its time to send one message, or to receive one."""
    execute_ms: _WorkMs = 0.15
    """Its time to execute one transaction, without the signatures."""
    block_ms: _WorkMs = 1.0
    """Its time to execute and store an empty block."""


# The built-in city, paced: a fast, expensive server in the middle, and slower, cheaper ones around it. An ordinary
# laptop sustains these speeds for any WASM module. By default the city has their `unpaced` forms.
CITY_SERVERS = (
    Server(speed=4_000_000, ask=24, x_m=200, y_m=200, policy="exact"),
    Server(speed=2_500_000, ask=16, x_m=60, y_m=80),
    Server(speed=3_000_000, ask=20, x_m=340, y_m=90, policy="random"),
    Server(speed=2_000_000, ask=12, x_m=180, y_m=350, policy="exact"),
)
