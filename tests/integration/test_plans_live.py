"""TCR and DPE allocate live: UEs, radio links, servers and runners do what the plan says (market.md 4).

Asserted from what does not depend on luck: offers, executors and fuel on the ledger, the sandbox's own count for the
same parts, air times that the links computed, and what executors say they paced to. A round that the preferred policy
did not win (its proposals came too late) is told apart by its own verdict.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec
import pytest

from edgora import kernels
from edgora.client.kernels import order_for_input
from edgora.client.split import split
from edgora.compute.limits import Limits
from edgora.compute.sandbox import Sandbox
from edgora.node.runs.pacing import Pace
from edgora.ue.fleet import run_fleet
from edgora.ue.plan import Fleet, Planning, Refunds, draw_arrivals
from edgora.ue.records import FleetRun, TaskRecord
from edgora.ue.workload import draw_task
from edgora.wire.market.transactions import ResultCode
from support.platforms.embedded import Embedded, wallet
from support.samples.live_policies import AWAITED_ROUNDS

SPEED = 20_000_000
POLICIES = ["associated", *(f"support.samples.live_policies:{name}" for name in ("NEXT", "SECOND", "THIRD"))]
SERVERS = [
    {"policy": policy, "speed": SPEED, "slots": 3, "ask": 12 + 4 * i, "x_m": x, "y_m": y}
    for i, (policy, (x, y)) in enumerate(zip(POLICIES, [(100, 100), (300, 100), (100, 300), (300, 300)], strict=True))
]
SETTINGS = (
    *AWAITED_ROUNDS,
    "market.file_ms=600000",
    "market.prefer=associated",
    "market.floor_bps=0",
    "market.audit_bps=0",  # an audit would take a slot that the plan has given away
    "market.draw_ms=60000",
    f"servers={json.dumps(SERVERS)}",
)
FLEET = Fleet(
    ues=5,
    tasks=5,
    patience_ms=900_000,
    rate_per_s=2.0,
    kernels={"matmul": 1, "sobel": 1, "nftcheck": 1},
    bandwidth_hz=2e6,
    margin=(30, 60),
    planning=Planning(tasks=16, every_s=600, offload=(0.25, 0.75), clock=5_000_000),
)
SANDBOX = Sandbox()


@pytest.fixture(scope="module")
def platform() -> Iterator[Embedded]:
    with Embedded(*SETTINGS) as running:
        yield running


def play(platform: Embedded, policy: str, seed: int, **changes: int) -> FleetRun:
    fleet = msgspec.structs.replace(FLEET, allocation=policy, **changes)
    cluster = platform.cluster
    arrivals = draw_arrivals(fleet, Refunds(cancelled=0, expired=0), seed)
    return platform.run(
        run_fleet(
            fleet,
            arrivals,
            seed,
            cluster.urls,
            cluster.places,
            genesis_id=platform.genesis_id,
            planner=cluster.planner,
            wallets=[wallet() for _ in range(fleet.ues)],
        )
    )


def fuel_of(kernel: str, plaintext: bytes) -> int:
    order, loaded = order_for_input(kernel, plaintext), kernels.load(kernel)
    limits = Limits(order.fuel_limit, order.memory_pages, order.output_octets, 60_000)
    outcome = SANDBOX.run(loaded.wasm, plaintext, limits, digest=loaded.digest)
    assert outcome.code is ResultCode.OK
    return int(outcome.fuel_used)


def check_parts(record: TaskRecord, seed: int) -> bytes:
    """The work of a task was divided as its record says; its remote plaintext."""
    followed = record.followed
    assert followed is not None
    whole = draw_task(record.kernel, seed * 1_000_003 + record.number).order.plaintext
    if record.kernel == "nftcheck":
        assert (followed.phi_met, followed.local_fuel) == (1.0, 0)
        assert "cannot be split" in followed.split
        assert record.fuel_used == fuel_of(record.kernel, whole)
        return whole
    halves = split(record.kernel, whole, followed.phi)
    assert followed.phi_met == halves.share
    assert 0 < followed.phi_met < 1
    assert record.fuel_used == fuel_of(record.kernel, halves.remote), "the ledger paid for the server's part"
    assert followed.local_fuel == fuel_of(record.kernel, halves.local), "and the UE computed the rest"
    assert followed.met_ms["local"] >= 1000 * followed.local_fuel / followed.local_speed - 1, "at its own pace"
    return halves.remote


def check_task(
    platform: Embedded, run: FleetRun, paces: Mapping[bytes, Pace], record: TaskRecord, seed: int
) -> dict[str, Any]:
    """Source, rates, pace and parts of one task; what the ledger says of its round."""
    followed = record.followed
    assert followed is not None
    assert (record.state, record.code, record.verified) == ("SETTLED", "OK", True), record.error or record.reason
    share = run.waves[followed.wave].plan.of(run.addresses[record.ue])
    assert share is not None
    assert (followed.server, followed.phi, followed.speed) == (share.server, share.phi, share.speed)
    task = platform.get(f"/v1/tasks/{record.task}").json()
    assert task["offer"]["source"] == record.source == share.server, "the ledger's offer names the plan's server"
    remote = check_parts(record, seed)
    octets = followed.met_ms["upload"] * share.rate_up / 8_000
    assert octets > len(remote), "the input was on the air at the plan's rate"
    pace = paces[bytes.fromhex(str(record.task)[2:])]
    if record.executor == share.server:
        assert pace.speed == share.speed
        assert pace.reason is not None
        assert pace.reason.code == "PACED"
        assert record.ledger_ms["ResultFiled"] - record.ledger_ms["TaskAssigned"] >= 0
    else:
        assert (pace.speed, pace.reason) == (None, None), "whoever else runs it knows no share"
    return dict(platform.get(f"/v1/allocations/{task['round']}").json())


def has_room(allocation: dict[str, Any], record: TaskRecord) -> bool:
    """Whether the source was live, and the round's plan left it room for this task (market.md 4)."""
    fuel = {task["offer_id"]: int(task["fuel_limit"]) for task in allocation["instance"]["tasks"]}
    for server in allocation["instance"]["servers"]:
        if server["id"] == record.source:
            held = min(int(server["capacity"]), int(server["credit"]))
            least = -(-held // int(server["slots"]))
            taken = [fuel[pair["task"]] for pair in allocation["pairs"] if pair["server"] == record.source]
            left = held - int(server["used"]) - sum(max(work, least) for work in taken)
            return left >= max(fuel[str(record.task)], least)
    return False


@pytest.mark.parametrize(("policy", "seed"), [pytest.param("dpe:gucro", 4, marks=pytest.mark.slow), ("tcr:gucaa", 3)])
def test_a_plan_is_followed_by_ues_links_servers_and_runners(platform: Embedded, policy: str, seed: int) -> None:
    run = play(platform, policy, seed)
    paces = platform.cluster.paces()
    [wave] = run.waves
    assert (wave.plan.policy, wave.plan.fallback, wave.plan.untold) == (policy, "", "")
    assert len(run.records) == FLEET.tasks
    preferred = 0
    for record in run.records:
        allocation = check_task(platform, run, paces, record, seed)
        if allocation["winner"] == "associated":
            preferred += record.executor == record.source
            assert allocation["verdict"]["code"] == "PREFERRED"
            roomy = has_room(allocation, record)
            assert record.executor == record.source or not roomy, "an association is followed where its policy wins"
    assert preferred, "the preferred policy sent no task to its source"
    assert any(share.speed < SPEED for share in wave.plan.ues), "the plan slows somebody down"
    told = platform.get("/v1/status", node=wave.plan.ues[0].server).json()["duties"]["pacing"]
    assert "devices share this server" in told


def test_a_policy_that_fails_leaves_the_fleet_a_plan(platform: Embedded) -> None:
    run = play(platform, "tcr:support.samples.live_policies:Crashes", 5, ues=3, tasks=3)
    assert all("Crashes" in wave.plan.fallback for wave in run.waves)
    for record in run.records:
        assert (record.state, record.verified) == ("SETTLED", True), record.error or record.reason
        near = min(
            SERVERS,
            key=lambda s: (
                (s["x_m"] - run.positions_m[record.ue][0]) ** 2 + (s["y_m"] - run.positions_m[record.ue][1]) ** 2
            ),
        )
        assert record.source == SERVERS.index(near)
