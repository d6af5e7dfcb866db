"""The SDK end to end: real nodes and the real sandbox; blocking and asynchronous."""

import asyncio
import re
import threading
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import httpx2
import msgspec
import pytest

from edgora.client import Delivery, Journal, MemoryJournal, Order, Ticket, Wallet
from edgora.client.kernels import demo_input, order_for_input, order_for_kernel
from edgora.client.tasks.flow import ticket_of
from edgora.kernels import names
from edgora.kernels.bundled import verify_output
from edgora.kernels.images import photo
from edgora.wire import rest
from edgora.wire.errors import NotFound, Refused, RuleRefused, Unavailable
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import TaskInput
from support.platforms.embedded import ECHO, own_module, spin
from virtual import Virtual


def delivered(answer: Delivery, order: Order) -> None:
    """The result is right, and it cost what the certified fuel says."""
    assert answer.code is ResultCode.OK
    assert verify_output(order.label, order.plaintext, answer.output)
    assert 0 < answer.fuel_used <= order.fuel_limit


@pytest.mark.slow
def test_every_kernel_side_by_side_with_one_key(platform: Virtual) -> None:
    async def use() -> None:
        orders = [order_for_input(kernel, demo_input(kernel, seed)) for seed, kernel in enumerate(names())]
        async with platform.async_client() as ue:
            answers = await asyncio.gather(*(ue.compute(order) for order in orders))
            for order, answer in zip(orders, answers, strict=True):
                delivered(answer, order)
            assert len({answer.task for answer in answers}) == len(orders)
            ended = await asyncio.gather(*(ue.finish(answer.task) for answer in answers))
            assert {task.state for task in ended} == {"SETTLED"}
            assert int((await ue.account()).spent) == sum(answer.cost for answer in answers)

    platform.run(use())


def test_a_module_of_ones_own(platform: Virtual, rich: Wallet) -> None:
    order = own_module(ECHO, b"what comes in goes out")
    with platform.client(rich) as ue:
        answer = ue.compute(order)
        assert answer.code is ResultCode.OK
        assert b"what comes in goes out" in answer.output
        assert answer.certified.executor == answer.executor


def test_arguments_reach_a_module(platform: Virtual, rich: Wallet) -> None:
    order = own_module(ECHO, b"data")
    with_args = msgspec.structs.replace(TaskInput.unpack(order.plaintext), args=b"some\0arguments")
    assert with_args.pack() != order.plaintext
    with platform.client(rich) as ue:
        answer = ue.compute(replace(order, plaintext=with_args.pack()))
    assert b"some\0arguments" in answer.output


class Recorder(httpx2.HTTPTransport):
    """Notes every request; may lose answers after the node has given them."""

    def __init__(self, lose: str = "") -> None:
        super().__init__()
        self.seen: list[tuple[str, str, bytes]] = []
        self._lose = lose
        self._one_at_a_time = threading.Lock()
        self.lost = 0

    def handle_request(self, request: httpx2.Request) -> httpx2.Response:
        self.seen.append((request.method, request.url.path, request.content))
        response = super().handle_request(request)
        with self._one_at_a_time:  # on a busy machine the client asks two nodes at once
            loses = (request.method, request.url.path) == ("POST", self._lose) and not self.lost
            self.lost += loses
        if loses:
            response.read()
            raise httpx2.ReadTimeout("the answer was lost", request=request)
        return response


def paths(seen: list[tuple[str, str, bytes]]) -> list[str]:
    """What was asked for, without digests."""
    return [f"{method} {re.sub('0x[0-9a-f]+', '…', path)}" for method, path, _ in seen]


def test_the_next_task_asks_for_nothing_but_itself(platform: Virtual, rich: Wallet) -> None:
    transport = Recorder()
    with httpx2.Client(transport=transport) as http, platform.client(rich, http=http) as ue:
        ue.compute(spin())
        transport.seen.clear()
        delivered(ue.compute(spin()), spin())
    assert paths(transport.seen) == ["PUT /v1/inputs/…", "POST /v1/tasks", "GET /v1/tasks/…/delivery"]


def problem(request: httpx2.Request, status: int, code: str, **more: str) -> httpx2.Response:
    told = rest.Problem(type="t", title="t", status=status, code=code, detail="as the test says", **more)
    return httpx2.Response(status, content=msgspec.json.encode(told), request=request)


class Changing(httpx2.HTTPTransport):
    """A platform that changes between two tasks."""

    lost, dead = False, "-"
    """Whether the next source has no modules any more; the node that is dead."""

    def handle_request(self, request: httpx2.Request) -> httpx2.Response:
        if str(request.url).startswith(self.dead):
            raise httpx2.ConnectError("nobody is there", request=request)
        if self.lost and request.url.path.startswith("/v1/inputs/"):
            self.lost = False
            return problem(request, 422, "rule_refused", rule="MODULE_UNKNOWN")
        return super().handle_request(request)


@pytest.mark.slow
def test_what_a_client_remembers_may_be_wrong(platform: Virtual, rich: Wallet) -> None:
    """Prices have risen; a source has lost its modules, another one is dead; somebody else has used the same wallet.

    And a node whose clock is fast has told the time.
    """
    transport = Changing()
    with (
        httpx2.Client(transport=transport) as http,
        platform.client(rich, http=http) as ue,
        platform.client(rich) as other,
    ):
        ue.compute(spin())
        seen = ue.session.listing
        assert seen is not None
        cheap = [
            replace(s, advert=replace(s.advert, ask=1, forward="0", terms=replace(s.advert.terms, fine_ask=1)))
            for s in seen.servers
        ]
        ue.session.listing = seen._replace(servers=cheap)
        dear = ue.submit(spin())
        assert dear.offer.fine_price > 1
        seen = ue.session.listing
        ue.session.listing = seen._replace(info=replace(seen.info, time_ms=seen.info.time_ms + 20_000))
        delivered(ue.compute(spin()), spin())
        transport.lost = True
        again = ue.submit(spin())
        assert not transport.lost
        assert again.offer.source != dear.offer.source, "there are others"
        theirs = other.submit(spin())
        transport.dead = platform.urls[again.offer.source]
        last = ue.submit(spin())
        assert last.offer.source != again.offer.source
        for ticket in (dear, again, theirs, last):
            delivered(ue.deliver(ticket), spin())


def test_a_quote_signs_and_sends_nothing(platform: Virtual) -> None:
    transport = Recorder()
    with httpx2.Client(transport=transport) as http, platform.client(http=http) as ue:
        order = order_for_kernel("sobel", photo(), {})
        quote = ue.quote(order)
        assert quote.maximum == 2 * -(-order.fuel_limit // 1000) * 1000 * round(1000 * quote.price), "f + 1 runs"
        assert 1 <= quote.servers <= 4
        assert quote.expected_ms > 0
        assert quote.source_url in platform.urls
        assert {method for method, _, _ in transport.seen} == {"GET"}
        assert ue.journal.tasks() == {}
        assert not ue.account().known


def test_a_quote_names_who_refuses_and_why(paced: Virtual) -> None:
    with paced.client() as ue:
        cheap = ue.quote(spin(price=15))
        assert cheap.servers == 1
        assert any("asks 16 gwei/Mfuel, above 15" in refusal for refusal in cheap.refusals)
        with pytest.raises(Refused, match="no live server takes it") as refused:
            ue.quote(spin(price=1))
        assert refused.value.field == "price"
        with pytest.raises(Refused, match="may hold"):
            ue.quote(spin(fuel_limit=10**12))


class Silent(httpx2.HTTPTransport):
    """One node takes no request: to its clients it stands still."""

    def __init__(self, base: str) -> None:
        super().__init__()
        self._base = base
        self.asked = 0

    def handle_request(self, request: httpx2.Request) -> httpx2.Response:
        if str(request.url).startswith(self._base):
            self.asked += 1
            raise httpx2.ReadTimeout("no answer", request=request)
        return super().handle_request(request)


def test_a_nearby_server_that_stands_still_is_nobodys_source(platform: Virtual, rich: Wallet) -> None:
    transport = Silent(platform.urls[0])
    with httpx2.Client(transport=transport) as http, platform.client(rich, http=http) as ue:
        assert ue.session.nodes[0] == platform.urls[0]
        assert any(s.id == 0 and s.live for s in ue.servers())
        quote = ue.quote(spin())
        assert quote.source_url in platform.urls[1:]
        delivered(ue.compute(spin()), spin())
    assert transport.asked


class Behind(httpx2.HTTPTransport):
    """No node knows any task for so many questions."""

    def __init__(self, times: int) -> None:
        super().__init__()
        self.left = times

    def handle_request(self, request: httpx2.Request) -> httpx2.Response:
        if self.left and request.method == "GET" and request.url.path.startswith("/v1/tasks/0x"):
            self.left -= 1
            told = rest.Problem(type="t", title="t", status=404, code="not_found", detail="no task up to height 7")
            return httpx2.Response(404, content=msgspec.json.encode(told), request=request)
        return super().handle_request(request)


def test_a_task_that_was_acknowledged_is_waited_for_though_all_nodes_are_behind(
    platform: Virtual, rich: Wallet
) -> None:
    transport = Behind(2 * len(platform.urls))
    with httpx2.Client(transport=transport) as http, platform.client(rich, http=http) as ue:
        ticket = ue.submit(spin())
        assert ue.finish(ticket.task).state == "SETTLED"
        assert transport.left == 0


def test_a_task_that_nobody_knows_ends_the_wait(platform: Virtual, rich: Wallet) -> None:
    with platform.client(rich) as ue, pytest.raises(NotFound, match="no task 0x" + "5a" * 32):
        ue.finish(b"\x5a" * 32, patience_ms=400)


def test_an_open_task_is_cancelled(paced: Virtual) -> None:
    keys = paced.funded(10**16)  # its own: an earlier task of a shared one may end in between
    # Server 3 is the only one this cheap, and forwarding the input there costs more than it earns: it stays OPEN.
    order = spin(price=12, source=0, fuel_limit=1_000_000)
    with paced.client(keys) as ue:
        ticket = ue.submit(order)
        assert ue.task(ticket.task).state == "OPEN"
        assert ue.why(ticket.task).sentence
        reserved = int(ue.account().reserved)
        with paced.client(keys) as fresh:  # it has asked nothing yet
            cancelled = fresh.cancel(ticket.task)
        assert cancelled.state == "REFUNDED"
        assert int(ue.account().reserved) == reserved - ticket.offer.max_cost
        with pytest.raises(RuleRefused) as refused:
            ue.cancel(ticket.task)
        assert refused.value.rule == "NOT_OPEN"
        with pytest.raises(Refused, match="ended without a result"):
            ue.deliver(ticket)


def test_a_lock_without_a_way_to_the_chain_is_refused_before_it_is_signed(platform: Virtual) -> None:
    with platform.client() as ue:
        with pytest.raises(Unavailable, match="no way to call the contract"):
            ue.submit(spin(lock=True, verify=False))
        assert ue.journal.tasks() == {}


def test_a_lost_answer_is_asked_for_again_with_the_same_bytes(platform: Virtual, rich: Wallet) -> None:
    path = f"/v1/tasks?ue=0x{rich.address.hex()}"
    before = msgspec.json.decode(platform.get(path).content, type=rest.TaskPage)
    transport = Recorder(lose="/v1/tasks")
    with httpx2.Client(transport=transport) as http, platform.client(rich, http=http) as ue:
        ticket = ue.submit(spin())
        sent = [body for method, path, body in transport.seen if (method, path) == ("POST", "/v1/tasks")]
        assert transport.lost == 1
        assert len(sent) > 1
        assert set(sent) == {sent[0]}
        after = msgspec.json.decode(platform.get(path).content, type=rest.TaskPage)
        known = {task.id for task in before.items}
        assert [task.id for task in after.items if task.id not in known] == ["0x" + ticket.task.hex()]
        assert ue.deliver(ticket).code is ResultCode.OK


class Crash(BaseException):
    """The process dies here."""


class CrashingJournal(Journal):
    """Dies right after a stage is on disk."""

    def __init__(self, path: Path, stage: str) -> None:
        super().__init__(path)
        self._stage = stage

    def note(self, task: bytes, stage: str, fields: Mapping[str, Any]) -> None:
        super().note(task, stage, fields)
        if stage == self._stage:
            self.close()
            raise Crash


@pytest.mark.parametrize("stage", ["signed", "accepted"])
def test_a_client_that_crashed_goes_on_from_its_journal(
    platform: Virtual, rich: Wallet, tmp_path: Path, stage: str
) -> None:
    path = tmp_path / "ue.journal"
    order = order_for_input("matmul", demo_input("matmul", 3))
    with platform.client(rich, journal=CrashingJournal(path, stage)) as ue, pytest.raises(Crash):
        ue.submit(order)
    with platform.client(rich, journal=Journal(path)) as again:
        [ticket] = again.resume()
        delivered(again.deliver(ticket), order)
        again.finish(ticket.task)
        assert again.resume() == []
    assert b"plaintext" not in path.read_bytes()


def test_the_asynchronous_client_goes_on_from_a_journal_too(platform: Virtual, rich: Wallet, tmp_path: Path) -> None:
    async def use() -> None:
        path = tmp_path / "ue.journal"
        async with platform.async_client(rich, journal=CrashingJournal(path, "signed")) as ue:
            with pytest.raises(Crash):
                await ue.submit(spin())
        async with platform.async_client(rich, journal=Journal(path)) as again:
            [ticket] = await again.resume()
            assert (await again.deliver(ticket)).code is ResultCode.OK

    platform.run(use())


def test_a_ticket_outlives_the_client_that_made_it(platform: Virtual, rich: Wallet) -> None:
    journal = MemoryJournal()
    with platform.client(rich, journal=journal) as ue:
        ticket = ue.submit(spin())
    with platform.client(rich, nodes=[platform.urls[2]]) as other:
        again: Ticket = ticket_of(ticket.task, journal.tasks()[ticket.task])
        assert (again.offer, again.salt, again.tx_hash) == (ticket.offer, ticket.salt, ticket.tx_hash)
        assert other.deliver(again).code is ResultCode.OK


class NoFaucet(httpx2.HTTPTransport):
    """The nodes of a chain that nobody gives money away on."""

    def handle_request(self, request: httpx2.Request) -> httpx2.Response:
        response = super().handle_request(request)
        if request.url.path != "/v1/info":
            return response
        body = msgspec.json.decode(response.read())
        return httpx2.Response(200, json={**body, "development": False}, request=request)


def test_without_money_and_without_a_faucet_it_says_where_to_deposit(platform: Virtual) -> None:
    with httpx2.Client(transport=NoFaucet()) as http, platform.client(http=http) as ue:
        with pytest.raises(Refused, match="no faucet") as refused:
            ue.submit(spin())
        assert refused.value.field == "balance"
        assert platform.genesis.market_address.hex() in str(refused.value.fix)
