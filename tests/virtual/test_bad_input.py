"""Bad input through the whole stack: a typed refusal that names field and fix, or an end that says why; never a 500.

What a single node's REST refuses by itself is in tests/api; here are the things that need the consortium: modules that
misbehave while they run, inputs that nobody can open, money that is not there, bytes that come twice.
"""

import asyncio
import logging
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import httpx2
import msgspec
import pytest

from edgora.client import Delivery, MemoryJournal, Order, Ticket, Wallet
from edgora.client.tasks import flow, offers
from edgora.crypto.seal import Context, Envelope
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, Refused, RuleRefused
from edgora.wire.ledger.blocks import Tx
from edgora.wire.tasks.inputs import TaskInput
from support.platforms.embedded import ECHO, own_module, spin, wallet
from virtual import Virtual

RUN = """
(module
  (memory (export "memory") 2)
  (global $top (mut i32) (i32.const 1024))
  (func (export "alloc") (param $n i32) (result i32) (global.get $top))
  (func $again (result i64) (call $again))
  (func (export "run") (param $at i32) (param $n i32) (result i64) {body}))
"""
LOOP = "(loop $for_ever (br $for_ever)) (i64.const 0)"
MEMORY_BOMB = """
(loop $more (if (i32.eq (memory.grow (i32.const 1)) (i32.const -1)) (then unreachable)) (br $more)) (i64.const 0)"""
FUEL = 20_000_000


class Alarms(logging.Handler):
    """Errors that a node logs: none may come of what a user sends."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.records: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.records.append(self.format(record))


@pytest.fixture(autouse=True)
def nobody_is_alarmed() -> Iterator[None]:
    """No node logs an error: none stops, none answers 500."""
    alarms = Alarms()
    logging.getLogger("edgora").addHandler(alarms)
    yield
    logging.getLogger("edgora").removeHandler(alarms)
    assert alarms.records == []


# ---- modules that misbehave while they run: they end with their code and are paid for what they used -----------------------


MISBEHAVIOUR = {
    "unreachable": ("(unreachable)", "TRAP", False),
    "division by zero": ("(i64.extend_i32_u (i32.div_u (i32.const 1) (i32.const 0)))", "TRAP", True),
    "wild load": ("(i64.load (i32.const 0x7fffffff))", "TRAP", True),
    "endless recursion": ("(call $again)", "TRAP", True),
    "output outside memory": ("(i64.const 0x7fffffff00000008)", "TRAP", False),
    "endless loop": (LOOP, "OUT_OF_FUEL", True),
    "memory bomb": (MEMORY_BOMB, "MEMORY", False),
    "output bomb": ("(i64.const 0x0000000000020000)", "OUTPUT", False),
}
"""What it does, its result code, and whether it costs the whole fuel limit (a fault does; a clean end what it used)."""


@pytest.fixture(scope="module")
def misbehaved(platform: Virtual, rich: Wallet) -> dict[str, tuple[Ticket, Delivery, rest.Task]]:
    """All of them side by side, to the payment."""

    async def play() -> dict[str, tuple[Ticket, Delivery, rest.Task]]:
        async with platform.async_client(rich) as ue:

            async def one(body: str) -> tuple[Ticket, Delivery, rest.Task]:
                order = own_module(RUN.format(body=body), b"x", fuel_limit=FUEL, memory_pages=8, output_octets=4_096)
                ticket = await ue.submit(order)
                return ticket, await ue.deliver(ticket), await ue.finish(ticket.task)

            ends = await asyncio.gather(*(one(body) for body, _, _ in MISBEHAVIOUR.values()))
            return dict(zip(MISBEHAVIOUR, ends, strict=True))

    return platform.run(play())


@pytest.mark.parametrize("what", MISBEHAVIOUR)
def test_a_module_that_misbehaves_is_paid_for_what_it_used(
    misbehaved: dict[str, tuple[Ticket, Delivery, rest.Task]], what: str
) -> None:
    _, code, whole = MISBEHAVIOUR[what]
    ticket, answer, ended = misbehaved[what]
    assert answer.code.name == code
    assert answer.output == b""
    assert (answer.fuel_used == FUEL) == whole
    assert answer.fuel_used > 0
    paid_fuel = 1000 * -(-answer.fuel_used // 1000)  # fuel is paid in whole thousands
    assert (ended.state, int(ended.amount)) == ("SETTLED", 2 * paid_fuel * ticket.offer.fine_price)


def test_less_memory_than_a_module_starts_with(platform: Virtual, rich: Wallet) -> None:
    with platform.client(rich) as ue:
        answer = ue.compute(own_module(RUN.format(body="(i64.const 0)"), b"x", memory_pages=1))
    assert (answer.code.name, answer.fuel_used) == ("MEMORY", 0)


# ---- modules that are refused before anything is signed ----------------------------------------------------------------------


@pytest.mark.parametrize(
    ("wat", "word"),
    [
        ('(module (import "env" "fork" (func)) (memory (export "memory") 1))', "env"),
        (
            '(module (import "wasi_snapshot_preview1" "sock_open" (func)) (memory (export "memory") 1) (func (export "_start")))',
            "sock_open",
        ),
        ('(module (func (export "run") (param i32 i32) (result i64) (i64.const 0)))', "memory"),
        (RUN.replace('"memory") 2', '"memory") 2000').format(body="(i64.const 0)"), "125 MiB"),
        (RUN.replace("(result i64) {body}", "(result i32) {body}").format(body="(i32.const 0)"), "run"),
    ],
    ids=["host import", "socket import", "no memory", "too much memory", "wrong signature"],
)
def test_a_module_that_may_not_run_is_refused_before_it_is_signed(
    platform: Virtual, rich: Wallet, wat: str, word: str
) -> None:
    journal = MemoryJournal()
    with platform.client(rich, journal=journal) as ue, pytest.raises(Refused) as refused:
        ue.submit(own_module(wat))
    assert word in refused.value.detail
    assert refused.value.field == "body"
    assert journal.tasks() == {}


def test_a_binary_that_only_looks_like_a_module(platform: Virtual, rich: Wallet) -> None:
    for wasm in (
        b"\x00asm",
        b"\x00asm\x01\x00\x00\x00" + bytes(40),
        b"\x00asm\x01\x00\x00\x00\x01\xff\xff\xff\xff\x0f",
    ):
        order = Order(
            module=wasm, plaintext=TaskInput(b"", b"").pack(), fuel_limit=1_000, output_octets=8, memory_pages=1
        )
        with platform.client(rich) as ue, pytest.raises(Refused):
            ue.submit(order)


def test_a_module_over_the_limit(platform: Virtual, rich: Wallet) -> None:
    wasm = b"\x00asm\x01\x00\x00\x00" + bytes(4 * 1024 * 1024)
    order = Order(module=wasm, plaintext=TaskInput(b"", b"").pack(), fuel_limit=1_000, output_octets=8, memory_pages=1)
    with platform.client(rich) as ue, pytest.raises(Refused) as refused:
        ue.submit(order)
    assert refused.value.code == "too_large"


# ---- inputs --------------------------------------------------------------------------------------------------------------------


def test_an_input_that_nobody_can_open_costs_nothing(
    platform: Virtual, rich: Wallet, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The source refuses it. One of an earlier release stores it; two servers cannot open it; the UE is refunded."""
    seal = offers.seal

    def spoilt(*arguments: Any) -> tuple[Envelope, Any]:
        envelope, key = seal(*arguments)
        torn = bytearray(envelope.ciphertext)
        torn[len(torn) // 2] ^= 1
        return msgspec.structs.replace(envelope, ciphertext=bytes(torn)), key

    monkeypatch.setattr(offers, "seal", spoilt)
    with platform.client(rich) as ue:
        before = int(ue.account().spent)
        with pytest.raises(Refused, match="the tag does not match"):
            ue.submit(spin())
        monkeypatch.setattr("edgora.node.data.uploads._check_content", lambda *_, **__: None)
        ticket = ue.submit(spin())
        with pytest.raises(Refused, match=r"could not open the input") as refused:
            ue.deliver(ticket)
        assert "nothing was charged" in str(refused.value.fix)
        ended = ue.finish(ticket.task)
        assert (ended.state, ended.amount) == ("REFUNDED", "0")
        assert "could not open the input" in ended.why
        assert int(ue.account().spent) == before


def test_an_input_sealed_for_another_chain(platform: Virtual, rich: Wallet, monkeypatch: pytest.MonkeyPatch) -> None:
    def elsewhere(chain: int, *rest_: Any) -> Context:
        return Context(chain + 1, *rest_)

    monkeypatch.setattr(offers, "Context", elsewhere)
    with platform.client(rich) as ue, pytest.raises(Refused, match="another chain") as refused:
        ue.submit(spin())
    assert refused.value.field == "envelope.aad"


def test_a_signature_for_another_consortium(platform: Virtual, rich: Wallet, monkeypatch: pytest.MonkeyPatch) -> None:
    with platform.client(rich) as ue:
        ue.connect()
        trust, _ = ue.session.known()
        elsewhere = msgspec.structs.replace(platform.genesis, consortium_id=99).ledger_domain()
        own = flow.next_tx

        def tx_for_elsewhere(*wanted: Any) -> Tx:
            trust.domain = elsewhere  # only now: what nodes prove before is of the real one
            return own(*wanted)

        monkeypatch.setattr(flow, "next_tx", tx_for_elsewhere)
        with pytest.raises(EdgoraError) as refused:
            ue.submit(spin())
    assert (refused.value.code, refused.value.field) == ("bad_signature", "signature")


# ---- bytes that come twice, and money that is not there --------------------------------------------------------------------------


def recorded(platform: Virtual, keys: Wallet) -> bytes:
    """A signed submission that was accepted."""
    journal = MemoryJournal()
    with platform.client(keys, journal=journal) as ue:
        ticket = ue.submit(spin())
        ue.deliver(ticket)
    submission: str = journal.tasks()[ticket.task]["submission"]
    return submission.encode()


def test_the_same_bytes_to_every_node_at_once_run_once(platform: Virtual, rich: Wallet) -> None:
    body = recorded(platform, rich)
    headers = {"Content-Type": "application/json"}
    with ThreadPoolExecutor(8) as pool:
        answers = list(
            pool.map(
                lambda url: httpx2.post(f"{url}/v1/tasks", content=body, headers=headers, timeout=60), platform.urls * 2
            )
        )
    assert {answer.status_code for answer in answers} == {202}
    assert len({answer.json()["tx_hash"] for answer in answers}) == 1
    assert len({answer.json()["height"] for answer in answers}) == 1


def test_a_replayed_offer_is_told_from_a_repeated_request(platform: Virtual, rich: Wallet) -> None:
    """The same offer under a new sequence number: the ledger has seen it."""
    submission = msgspec.json.decode(recorded(platform, rich), type=rest.TaskSubmission)
    from edgora.client.keys.trust import hex0x, offer_of, unhex
    from edgora.wire.encoding.codec import encode, to_u96
    from edgora.wire.ledger.blocks import Kind, Tx
    from edgora.wire.market.transactions import TaskPayload, VoucherPart

    voucher = submission.voucher
    assert voucher is not None
    part = VoucherPart(to_u96(int(voucher.cap)), voucher.valid_until_s, unhex(voucher.signature))
    payload = encode(TaskPayload(offer_of(submission.offer), unhex(submission.stored), part))
    tx = Tx(Kind.TASK, rich.address, submission.lane, submission.seq + 1, submission.valid_until_height, payload)
    body = msgspec.to_builtins(submission)
    domain = platform.genesis.ledger_domain()
    body |= {"seq": tx.seq, "signature": hex0x(rich.signing.sign(tx.digest(domain)))}
    answer = httpx2.post(f"{platform.urls[1]}/v1/tasks", json=body, timeout=60)
    assert (answer.status_code, answer.json()["rule"]) == (422, "OFFER_SEEN")
    assert answer.json()["field"] == "offer.nonce"


def test_money_that_is_not_there_is_refused_by_the_ledger(
    platform: Virtual, rich: Wallet, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A client that believes itself rich: every node still looks at the account."""

    def never(session: Any, *_: object) -> Any:
        return (yield from flow.account(session))

    monkeypatch.setattr(offers, "deposit", never)
    with platform.client(wallet()) as ue, pytest.raises(RuleRefused) as stranger:
        ue.submit(spin())
    assert (stranger.value.rule, stranger.value.field) == ("DEPOSIT_SHORT", "voucher")
    with platform.client(rich) as ue:
        dear = spin(price=4_000_000, fuel_limit=100_000_000)
        with pytest.raises(RuleRefused) as poor:
            ue.submit(dear)
        assert poor.value.rule == "DEPOSIT_SHORT"
        assert poor.value.field
        assert ue.compute(spin()).code.name == "OK", "and the lane goes on"


def test_a_deadline_in_the_past_or_too_far(platform: Virtual, rich: Wallet) -> None:
    with platform.client(rich) as ue:
        for patience in (-5_000, 1):
            with pytest.raises(Refused):
                ue.submit(spin(patience_ms=patience))
        with pytest.raises(Refused) as far:
            ue.submit(spin(patience_ms=3_700_000))
    assert far.value.field == "deadline"


def test_an_offer_that_nobody_can_serve_in_time_expires_and_costs_nothing(paced: Virtual) -> None:
    with paced.client() as ue:
        ticket = ue.submit(spin(price=12, source=0, fuel_limit=1_000_000, patience_ms=4_000))
        ended = ue.finish(ticket.task)
    assert (ended.state, ended.amount) == ("REFUNDED", "0")
    assert "expired" in ended.why


# ---- what is no JSON at all --------------------------------------------------------------------------------------------------


def nested(depth: int) -> bytes:
    return b'{"offer":' * depth + b"1" + b"}" * depth


@pytest.mark.parametrize(
    "body",
    [b"", b"null", b"\xff\xfe", b'"\xed\xa0\x80"', nested(5_000), b"1e999", b'{"offer": NaN}', b'{"a":1}' * 2],
    ids=["nothing", "null", "no UTF-8", "a surrogate", "nested", "huge number", "NaN", "two documents"],
)
@pytest.mark.parametrize("path", ["/v1/tasks", "/v1/tx", "/v1/txs", "/v1/dev/faucet"])
def test_json_that_is_none(platform: Virtual, path: str, body: bytes) -> None:
    answer = httpx2.post(
        platform.urls[0] + path, content=body, headers={"Content-Type": "application/json"}, timeout=60
    )
    problem = answer.json()
    assert answer.headers["content-type"] == "application/problem+json"
    assert 400 <= answer.status_code < 500, answer.text
    assert problem["code"]
    assert problem["detail"]


def test_after_all_this_a_good_task_is_served(platform: Virtual, rich: Wallet) -> None:
    with platform.client(rich) as ue:
        answer = ue.compute(own_module(ECHO, b"still here"))
    assert b"still here" in answer.output
    for node in range(4):
        assert platform.get("/readyz", node).status_code == 200
        assert platform.get("/v1/status", node).json()["alarm"] is None
        assert "edgora_alarm 0.0" in platform.get("/metrics", node).text
