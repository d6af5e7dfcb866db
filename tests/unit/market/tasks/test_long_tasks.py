"""Long offers: their limits, the room that they take, and the upgrade that brings them (market.md 4 and 8)."""

import pytest
from msgspec.structs import replace

from edgora.market.model.rules import pair_weight
from edgora.market.reasons import explain_winner, reason_sentence
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import ProposalRefused, RoundClosed
from edgora.wire.market.instances import LongLiveServer, LongOpenTask
from edgora.wire.market.terms import RaiseCredit, TaskLimits
from edgora.wire.market.transactions import FileRef, OfferFlag, TaskState
from unit.market.audited import ALWAYS, code, last
from unit.market.cores import CORES_PARAMS, Cores, M
from unit.market.world import WAITING, World

MIB = 2**20
LONG = {"fuel_limit": 100_000 * M, "run_ms": 200_000}


def files(*sizes: int) -> tuple[FileRef, ...]:
    return tuple(FileRef(bytes([i]) * 32, size) for i, size in enumerate(sizes))


@pytest.fixture(scope="module")
def roomy() -> Cores:
    return Cores(replace(CORES_PARAMS, credit0=2 * 10**13, margin_ms=600_000), capacity=2 * 10**13)


@pytest.mark.parametrize(
    ("field", "most", "above", "refusal"),
    [
        ("module_bytes", 64 * MIB, 64 * MIB + 1, "MODULE_SIZE"),
        ("memory_pages", 32_768, 32_769, "MEMORY_ABOVE"),
        ("output_octets", 256 * MIB, 256 * MIB + 1, "OUTPUT_ABOVE"),
        ("files", files(2**30, 2**30), files(2**30, 2**30, 1), "FILES_SIZE"),
        ("files", files(1), files(2**64 - 1, 2**64 - 1), "FILES_SIZE"),
        ("files", files(*[1] * 64), files(*[1] * 65), "FILE_COUNT"),
        ("run_ms", 600_000, 600_001, "RUN_TIME"),
        ("fuel_limit", 10**13, 10**13 + 1, "FUEL_LIMIT"),
        ("runs", 2, 1, "RUNS"),
        ("fine_price", 50, 49, "FINE_PRICE_TOO_LOW"),
        ("price", 1, 2, "PRICE_FORM"),
        ("flags", OfferFlag.VERIFY | OfferFlag.AUDITABLE, OfferFlag.VERIFY, "VERIFY_FLAGS"),
    ],
)
def test_limits(roomy, field, most, above, refusal):
    deadline_ms = roomy.now_ms + 1_800_000
    assert [roomy.refusal(deadline_ms=deadline_ms, **{field: value}) for value in (most, above)] == ["OK", refusal]


def test_a_task_for_its_source_is_run_there_though_another_asks_less():
    w = Cores()
    w.sell(0, fine_ask=10)
    flags = OfferFlag.AUDITABLE | OfferFlag.AT_SOURCE
    assert w.task(w.assigned(w.ue, source=3)).executor != 3
    assert w.task(w.assigned(w.ue, source=3, flags=flags)).executor == 3


def test_fetching_a_model_counts_in_a_tasks_time_only_where_it_is_missing():
    w = Cores()
    model, photo = files(1_000 * MIB, MIB)
    w.sell(0, fine_ask=10)
    w.sell(1, fine_ask=20, model_files=(model.id,))
    uplink = w.market.server(3).advert.uplink
    fetch_ms = 1000 * model.size // uplink

    def placed(within_ms, **price):
        return w.task(w.assigned(w.ue, source=3, files=(model, photo), deadline_ms=w.now_ms + within_ms, **price))

    patient, hurried = placed(10 * fetch_ms, fine_price=15), placed(fetch_ms)
    assert (patient.executor, hurried.executor) == (0, 1)
    assert patient.expected_ms - hurried.expected_ms in {fetch_ms, fetch_ms + 1}


def test_a_task_above_the_limits_of_operators_goes_elsewhere_or_is_refused():
    w = Cores()
    w.sell(0, 1, limits=TaskLimits(memory_pages=15))
    assert w.task(w.assigned(w.ue)).executor == 2
    w.sell(2, limits=TaskLimits(run_ms=9_999))
    assert w.refusal() == "NO_SERVER_FITS", "nobody could audit server 3"


@pytest.mark.parametrize(
    ("cores", "fuel", "memory_mib", "weight"),
    [
        (1_000, 2, 0, 100),  # a slot
        (1_000, 2, 1_024, 400),  # a quarter of the memory
        (1_000, 3, 0, 801),  # more than two seconds: the one seat
        (500, 1_200, 0, 1_200),
        (3_000, 3, 0, 401),
        (3_000, 402, 0, 802),
        (3_000, 3, 2_560, 1_203),
        (32_000, 3, 0, 178),  # eight seats, so that slots are left
        (0, 3, 0, 100),  # paced
    ],
)
def test_the_weight_of_a_task_in_a_room_of_1600(cores, fuel, memory_mib, weight):
    task = LongOpenTask(bytes(32), bytes(20), 0, fuel, 1, 1, 1, 1, 1, (), 1, 600_000, memory_mib, 0)
    server = LongLiveServer(0, 1, 1_600, 16, 1, 1, 0, 10**6, 0, 1, cores, 4_096)
    assert pair_weight(task, server) == weight


@pytest.mark.parametrize(
    ("cores", "fuel_limit", "running"), [(1_000, 100_000 * M, 4), (4_000, 100_000 * M, 16), (4_000, 500_000 * M, 4)]
)
def test_a_short_task_starts_at_once_however_many_long_ones_there_are(cores, fuel_limit, running):
    w = Cores(cores=cores)
    for _ in range(running + 1):
        w.submit(w.ue, **(LONG | {"fuel_limit": fuel_limit}))
    w.run(1_000)
    assert len(list(w.market.tasks(TaskState.ASSIGNED))) == running
    assert w.task(w.submit(w.ue)).state == TaskState.ASSIGNED


def test_tasks_that_would_not_fit_a_servers_memory_together_wait():
    w = Cores(memory_mib=2_400)
    ids = [w.submit(w.ue, memory_pages=16_384) for _ in range(9)]  # 1,024 + 1 + 96 MiB each
    w.run(1_000)
    assert sorted(w.task(i).executor for i in ids[:8]) == [0, 0, 1, 1, 2, 2, 3, 3]
    assert w.task(ids[8]).state == TaskState.OPEN
    w.file(ids[0])
    assert w.until_state(ids[8], TaskState.ASSIGNED).executor == 0


def test_memory_stays_taken_when_a_servers_room_grows():
    w = Cores(memory_mib=1_200, capacity=10**10)
    for _ in range(4):
        w.assigned(w.ue, memory_pages=16_384)
    w.sell(memory_mib=1_200, capacity=10**12)
    assert w.task(w.submit(w.ue, memory_pages=16_384)).state == TaskState.OPEN


def test_fuel_is_paid_in_thousands_at_the_fine_price():
    w = Cores(fine_ask=1)
    w.start(fine_price=1, fuel_limit=1_000_001)
    assert w.market.account(w.ue.address).reserved == 2 * 1_001_000
    w.ends(fuel_used=1_001)
    assert w.bill() == 2_000


def test_reasons_show_values_of_less_than_a_gwei():
    w = Cores()
    w.start(fuel_limit=M)  # 50 wei a fuel above the ask; forwarding its 10 KiB costs 10 wei
    closed = last(w, RoundClosed)
    elsewhere = closed.choices[0].alternatives[0].reason
    assert reason_sentence(elsewhere) == "worth 0.04999999 gwei there, 0.05 gwei where it went"
    assert reason_sentence(explain_winner(closed, 0, "")).endswith("greedy's 0.05 gwei")


def test_tasks_in_every_state_go_on_across_the_upgrade():
    w = World(params=ALWAYS, version=2)
    ue = w.funded_ue()
    w.advertise()
    in_audit, running = w.assigned(ue), w.assigned(ue)
    w.file(in_audit)
    w.draw(in_audit)
    waiting = w.submit(ue, price=50, source=1, fuel_limit=9 * M, input_octets=1)
    long = ue.long_offer(deadline_ms=w.now_ms + 60_000)
    payload = ue.task(long, ue.voucher_for(w.market, long))
    assert code(w.send(ue.key, Kind.TASK, payload)) == "BAD_PAYLOAD"
    w.version = 3
    for seller in w.consortium.sellers:
        w.accepted(seller.key, Kind.ADVERT, seller.long_advert(until_ms=w.now_ms + 10**6), after_ms=100)
    upgraded = w.accepted(ue.key, Kind.TASK, payload)
    w.file_audit(in_audit, w.auditors(in_audit)[0])
    ended = [w.task(in_audit), *(w.finish(offer_id) for offer_id in (running, waiting, upgraded))]
    assert [task.state for task in ended] == [TaskState.FINAL] * 4
    assert [w.market.task_cost(task) for task in ended] == [5 * 10**11, 5 * 10**11, 25 * 10**10, 5 * 10**8]


# ---- raising an old consortium's credit


def vote(w: World, server: int, credit: int) -> str:
    return code(w.send(w.seller(server).key, Kind.RAISE, RaiseCredit(credit)))


def test_a_quorum_raises_credit_as_far_as_the_stakes_cover():
    w = Cores(replace(CORES_PARAMS, credit0=2 * 10**9, audit_bps=500), fine_ask=20_000, capacity=10**14)
    covered = 125 * 10**9  # 1 ether / (10 x 2 x 20 x 20,000 wei)
    assert [vote(w, 0, credit) for credit in (2 * 10**9, covered + 1, covered)] == [
        "RAISE_LOW",
        "RAISE_UNCOVERED",
        "OK",
    ]
    w.sell(0, 1, 2, fine_ask=20, capacity=10**14)
    assert w.market.max_raise() == 1_000 * covered, "one validator's ask prevents nothing"
    vote(w, 0, 3 * 10**13)
    vote(w, 1, 10**13)
    assert (w.market.credit0, w.refusal(fuel_limit=10**13)) == (2 * 10**9, "FUEL_TOO_LARGE")
    vote(w, 2, 2 * 10**13)
    assert [server.credit for server in w.market.servers()] == [10**13] * 4
    assert w.refusal(fuel_limit=10**13) == "OK"


def test_only_validators_vote_and_only_under_version_3():
    w = World(version=2)
    assert vote(w, 0, 10**10) == "KIND_UNSUPPORTED"
    w.version = 3
    assert code(w.send(w.funded_ue().key, Kind.RAISE, RaiseCredit(10**10))) == "NOT_A_VALIDATOR"


@pytest.mark.parametrize(("version", "kept"), [(2, "€" * 64), (3, "€" * 21)])
def test_the_name_of_a_refused_policy_is_cut_to_64_bytes(version, kept):
    w = World(params=WAITING, version=version)
    w.advertise()
    w.submit(w.funded_ue())
    w.run_until(lambda: w.market.round_state() is not None)
    w.send(w.seller(0).key, Kind.ALLOCATION, w.seller(0).proposal(w.market, (), 0, policy="€" * 100))
    assert last(w, ProposalRefused).policy == kept
