"""The request and response types for planning a fleet. Both are plain data, sent as JSON.

    PlanRequest   the positions of UEs and servers, each UE's workload, and the resources of servers and channel
    RadioPlan     each UE's server, offloaded share, radio resources and computing speeds, in integers (market.md 4)

Every list and number in a request is bounded, so a service can safely decode untrusted input. 1 fuel corresponds to 1
CPU cycle in the two papers whose solvers make the plans, tcr and dpe.
"""

from collections.abc import Sequence
from typing import Annotated, NamedTuple

import msgspec

from edgora.allocator.formats.arrays import NotNegative, Positive, Seed, Share, StrictStruct
from edgora.allocator.formats.files import read_json
from edgora.wire.chain.coins import has_valid_case
from edgora.wire.errors import Refused

MAX_USERS, MAX_SERVERS = 256, 64
PPM = 1_000_000
"""Parts per million: the value of `UeShare.phi_ppm` for a whole task."""

Metres = Annotated[float, msgspec.Meta(ge=-1e6, le=1e6)]
Fuel = Annotated[int, msgspec.Meta(ge=1, le=2**48 - 1)]
Address = Annotated[str, msgspec.Meta(pattern="^0x[0-9a-fA-F]{40}$")]
Policy = Annotated[str, msgspec.Meta(min_length=1, max_length=200)]


class PlanUser(StrictStruct, frozen=True, kw_only=True, omit_defaults=True):
    """A UE, with the mean size of its next tasks."""

    ue: Address
    position_m: tuple[Metres, Metres]
    bits: Positive
    """The input size of one task, if the whole task is offloaded."""
    fuel: Positive
    """The work of one task."""
    output_bits: NotNegative
    splittable: bool
    """Whether a part of each task can be computed on the UE; if not, everything goes to the server."""
    clock: Fuel
    """The UE's computing speed in fuel/s."""
    compute_w: Positive
    """The power draw of the UE's processor at full clock. It scales with clock^3 (the papers' kappa)."""
    power_w: Positive
    """The UE's maximum transmit power."""
    fading: Annotated[tuple[NotNegative, ...], msgspec.Meta(max_length=MAX_SERVERS)] = ()
    """The power fading factor of the link to each server, in the order of the servers. If empty, all factors are 1."""


class PlanServer(StrictStruct, frozen=True, kw_only=True):
    id: Annotated[int, msgspec.Meta(ge=0, le=2**16 - 1)]
    position_m: tuple[Metres, Metres]
    speed: Fuel
    """The speed of one slot in fuel/s. No task runs faster than this."""
    slots: Annotated[int, msgspec.Meta(ge=1, le=2**16 - 1)]
    uplink: Annotated[int, msgspec.Meta(ge=1, le=2**40 - 1)]
    """The rate towards the other servers in bytes/s."""
    bandwidth_hz: Positive
    """The radio bandwidth, shared by the server's UEs."""
    power_w: Positive
    """The transmit power, shared by the server's UEs."""
    compute_w: Positive
    """The power draw of the server's processors with all slots at full speed."""
    score: Share = 0.0
    """The server's history score (q_m in the tcr paper)."""

    @property
    def clock(self) -> int:
        """The combined speed of all slots in fuel/s, which the server's UEs share."""
        return self.speed * self.slots


class RadioLink(StrictStruct, frozen=True, kw_only=True):
    """The channel between UEs and servers (allocator.radio)."""

    noise_w_per_hz: Annotated[float, msgspec.Meta(ge=1e-30, le=1)] = 10.0**-20.4
    pl0_db: Annotated[float, msgspec.Meta(ge=0, le=300)] = 128.1
    """Path loss at 1 km."""
    pl1_db: Annotated[float, msgspec.Meta(ge=0, le=100)] = 37.6
    """Additional path loss per tenfold increase in distance."""
    nearest_m: Positive = 1.0  # shorter distances count as this one


class Costs(StrictStruct, frozen=True, kw_only=True):
    """Objective weights and blockchain costs of the papers tcr and dpe, named as in tcr.md 1 and dpe.md 1.

    `w_t` and `w_e` weigh delay and energy. `v1` and `v2` are the constants of tcr's trust score.
    """

    w_t: Positive = 0.5
    w_e: Positive = 0.5
    v1: Positive = 1.0
    v2: Positive = 5.0
    c: Positive = 1e-6
    """The preference weight per bit in the dpe paper."""
    block_octets: Positive = 4096.0
    """The bytes sent between servers for one task, which are the task's transactions."""
    omega_b: Positive = 0.01
    """Block bits per bit of data."""
    eta_b: Positive = 1.0
    """Fuel per block bit."""
    verify_fuel: NotNegative = 100_000.0
    """The fuel needed to verify a block."""


class PlanRequest(StrictStruct, frozen=True, kw_only=True):
    policy: Policy
    """`PAPER:SOLVER`, such as `tcr:priced` for tcr's solver named priced. SOLVER may be a user's `module:object`."""
    users: Annotated[tuple[PlanUser, ...], msgspec.Meta(min_length=1, max_length=MAX_USERS)]
    servers: Annotated[tuple[PlanServer, ...], msgspec.Meta(min_length=1, max_length=MAX_SERVERS)]
    radio: RadioLink = RadioLink()
    costs: Costs = Costs()
    # The allowed range of phi, the share of each task that the server computes.
    phi_min: Share = 0.5
    phi_max: Share = 1.0
    seed: Seed = 0
    budget_s: Annotated[float, msgspec.Meta(gt=0, le=60)] = 5.0
    """The solver's time limit in seconds of wall time."""
    valid_s: Annotated[float, msgspec.Meta(gt=0, le=3600)] = 300.0
    """The number of seconds for which servers apply the plan's shares."""
    settings: dict[str, bool | int | float | str] = {}
    """The solver's options, as for `--set`."""
    enforce: bool = False
    """Whether a task keeps its server until its block is made too, with the part of the clock that is left for that."""

    def __post_init__(self) -> None:
        for field, ids in (("users", [u.ue.lower() for u in self.users]), ("servers", [s.id for s in self.servers])):
            if len(set(ids)) != len(ids):
                raise ValueError(f"{field} contains a duplicate")
        if any(len(user.fading) not in {0, len(self.servers)} for user in self.users):
            raise ValueError("a user's fading needs one factor per server")
        if self.phi_min > self.phi_max:
            raise ValueError(f"phi_min {self.phi_min!r} is above phi_max {self.phi_max!r}")


class Delays(NamedTuple):
    """The parts of a task's latency, in milliseconds."""

    upload: float
    run: float
    download: float
    local: float
    chain: float
    """The time to generate and propagate the task's block, according to the model."""

    @property
    def total(self) -> float:
        """The total latency. Local computing runs in parallel with all other parts (tcr.md 1, profile `chain`)."""
        return max(self.local, self.upload + self.run + self.download + self.chain)


class UeShare(StrictStruct, frozen=True, kw_only=True):
    """The resources that a plan gives one UE. They are rounded down, so that their sums stay within capacity."""

    ue: Address
    server: int
    phi_ppm: Annotated[int, msgspec.Meta(ge=0, le=PPM)]
    """Share of each task that the server computes."""
    bandwidth_hz: int
    power_up_uw: int  # transmit power in microwatts, like `power_down_uw`
    power_down_uw: int
    rate_up: int
    """The uplink rate in bit/s. `rate_down` has the same unit."""
    rate_down: int
    speed: int
    """The speed in fuel/s of this UE's tasks: the part of `clock` not spent on blocks, at most one slot's speed.

    With `PlanRequest.enforce` it is lower, so that a run lasts as long as task and block together.
    """
    local_speed: int
    """The speed in fuel/s at which the UE computes its own part."""
    chain_us: int
    """The modelled time to generate and propagate the block of the UE's mean task."""
    clock: int = 0
    """The UE's total share of the server's speed in fuel/s, for its tasks and their blocks together."""
    expected_ms: Delays
    """The expected delays of the UE's mean task with these shares."""
    reasons: tuple[str, ...] = ()
    """One sentence for each adjustment that had to be made to the solver's result."""

    @property
    def phi(self) -> float:
        return self.phi_ppm / PPM

    def delays(self, bits: float, fuel: float, output_bits: float, phi: float | None = None) -> Delays:
        """Return the delays of a task of this size. `phi` is the share actually offloaded, if not the planned one."""
        share = self.phi if phi is None else phi
        return Delays(
            upload=1000.0 * share * bits / self.rate_up,
            run=1000.0 * share * fuel / self.speed,
            download=1000.0 * share * output_bits / self.rate_down,
            local=1000.0 * (1.0 - share) * fuel / self.local_speed,
            chain=self.chain_us / 1000.0,
        )


class RadioPlan(StrictStruct, frozen=True, kw_only=True):
    policy: str
    ues: tuple[UeShare, ...]
    """One share per UE, in the request's order."""
    objective: float | None
    """The solution's objective, such as tcr's trust-cost ratio, according to the paper's model."""
    bound: float | None
    """A proven upper bound on the objective, or null."""
    status: str
    """How the solver ended."""
    wall_s: float
    fallback: str = ""
    """Why the fallback (nearest server, equal shares) replaced the policy's plan. Empty if it did not."""
    untold: str = ""
    """Why the computing shares could not be sent to the servers, which then keep their old speeds. Empty if sent."""

    def of(self, ue: str) -> UeShare | None:
        """Return the share of the UE with this address, or None."""
        return next((share for share in self.ues if share.ue == ue), None)

    def at(self, server: int) -> Sequence[UeShare]:
        """The shares of one server's UEs."""
        return [share for share in self.ues if share.server == server]


def split_policies(allocation: str) -> tuple[str, ...]:
    """Split a fleet's comma-separated `allocation` setting into policy names, in the order in which they take turns."""
    return tuple(name.strip() for name in allocation.split(",") if name.strip())


def read_request(data: bytes) -> PlanRequest:
    """Decode a plan request from JSON. Raises Refused naming the first invalid field."""
    request = read_json(data, PlanRequest, "plan request")
    if not all(request.policy.partition(":")):  # the paper, the colon and the solver must all be there
        raise Refused(f"policy is {request.policy!r}: must be PAPER:SOLVER, as tcr:priced", field="policy")
    for i, user in enumerate(request.users):
        if not has_valid_case(user.ue[2:]):
            raise Refused(f"{user.ue} has a wrong checksum", field=f"users[{i}].ue", fix="copy the address again")
    users = tuple(msgspec.structs.replace(user, ue=user.ue.lower()) for user in request.users)
    return msgspec.structs.replace(request, users=users)
