"""A node is a messenger: whatever it forges, the SDK notices before anybody relies on it.

The forger stands in the client's transport and changes single answers of an honest node; that is all that a dishonest
node, or somebody on the way to it, can do.
"""

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

import httpx2
import msgspec
import pytest

from edgora.client import AsyncClient, Client, MemoryJournal, Ticket, Untrusted, Wallet
from edgora.client.keys.trust import offer_of
from edgora.client.tasks.flow import ticket_of
from edgora.crypto.keys import SealingKey
from edgora.wire import rest
from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import EdgoraError, Refused
from support.platforms.embedded import sealing_key, spin
from virtual import Virtual

Change = Callable[[dict[str, Any]], None]


class Forger(httpx2.HTTPTransport):
    """Changes the JSON of answers to one method and path (by its end); counts how often."""

    def __init__(self, method: str, path: str, change: Change) -> None:
        super().__init__()
        self._method, self._path, self._change = method, path, change
        self.forged = 0
        self.sent: set[tuple[str, str]] = set()

    def handle_request(self, request: httpx2.Request) -> httpx2.Response:
        self.sent.add((request.method, request.url.path))
        here = self.concerns(request)
        response = super().handle_request(request)
        if not here or response.status_code >= 300:
            return response
        body = msgspec.json.decode(response.read())
        self._change(body)
        self.forged += 1
        return httpx2.Response(response.status_code, json=body, request=request)

    def concerns(self, request: httpx2.Request) -> bool:
        return request.method == self._method and request.url.path.endswith(self._path)


@contextmanager
def lied_to(platform: Virtual, keys: Wallet, forger: Forger, **how: Any) -> Iterator[Client]:
    with httpx2.Client(transport=forger) as http, platform.client(keys, http=http, **how) as ue:
        yield ue


def flipped(text: str, bit: int = 0) -> str:
    """0x-hex with one bit changed, counted from the end."""
    data = bytearray.fromhex(text[2:])
    data[-1 - bit // 8] ^= 1 << bit % 8
    return "0x" + data.hex()


# ---- the anchor --------------------------------------------------------------------------------------------------------


def test_another_consortium_than_the_pinned_one_is_refused(platform: Virtual, rich: Wallet) -> None:
    with platform.client(rich, genesis_id=flipped(platform.genesis_id)) as ue:
        with pytest.raises(Untrusted, match="pinned is") as untrusted:
            ue.submit(spin())
        assert untrusted.value.field == "genesis_id"
        assert ue.journal.tasks() == {}


def test_first_use_is_said_aloud_and_pins(platform: Virtual, rich: Wallet) -> None:
    told: list[str] = []
    with platform.client(rich, genesis_id=None, on_progress=lambda tell: told.append(tell.sentence)) as ue:
        ue.connect()
        assert "0x" + (ue.session.pinned or b"").hex() == platform.genesis_id
        assert any(platform.genesis_id in sentence and "on the node's word" in sentence for sentence in told)


def test_connecting_while_the_servers_are_listed_does_not_raise_the_price(platform: Virtual, rich: Wallet) -> None:
    async def cost(ue: AsyncClient) -> int:
        return (await ue.run("spin", b"", options={"rounds": 1_000})).check().cost

    async def costs() -> tuple[int, int]:
        async def connect_meanwhile(request: httpx2.Request) -> None:
            if request.url.path == "/v1/servers":
                await racing.connect()

        async with (
            httpx2.AsyncClient(event_hooks={"request": [connect_meanwhile]}) as http,
            platform.async_client(rich, http=http) as racing,
            platform.async_client(rich) as calm,
        ):
            return await cost(racing), await cost(calm)

    racing, calm = platform.run(costs())
    assert racing == calm


def test_connecting_again_keeps_what_is_proven(platform: Virtual, rich: Wallet) -> None:
    with platform.client(rich) as ue:
        ue.quote(spin())
        proven = dict(ue.trust.terms), dict(ue.trust.long_terms)
        ue.connect()
        assert all(proven)
        assert (ue.trust.terms, ue.trust.long_terms) == proven


def test_two_connects_at_once_both_pass_over_a_node_of_another_consortium(platform: Virtual, rich: Wallet) -> None:
    stranger, own = platform.urls[:2]
    forged = encode(msgspec.structs.replace(platform.genesis, validators=platform.genesis.validators[::-1]))

    class Stranger(httpx2.AsyncHTTPTransport):
        async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
            response = await super().handle_async_request(request)
            if not str(request.url).startswith(stranger):
                await asyncio.sleep(0.1)
                return response
            body = msgspec.json.decode(await response.aread()) | {"genesis": f"0x{forged.hex()}"}
            return httpx2.Response(200, json=body, request=request)

    async def connect_twice() -> list[str]:
        async with (
            httpx2.AsyncClient(transport=Stranger()) as http,
            platform.async_client(rich, [stranger, own], http=http) as ue,
        ):
            await asyncio.gather(ue.connect(), ue.connect())
            return ue.session.nodes

    assert platform.run(connect_twice()) == [own]


def test_a_changed_genesis_document_is_refused(platform: Virtual, rich: Wallet) -> None:
    genesis = platform.genesis

    def other_validators(body: dict[str, Any]) -> None:
        forged = msgspec.structs.replace(genesis, validators=genesis.validators[::-1])
        body["genesis"] = "0x" + encode(forged).hex()

    def torn(body: dict[str, Any]) -> None:
        body["genesis"] = body["genesis"][:-2]

    for change in (other_validators, torn):
        forger = Forger("GET", "/v1/info", change)
        with lied_to(platform, rich, forger) as ue, pytest.raises(EdgoraError) as refused:
            ue.connect()
        assert isinstance(refused.value, Refused)
        assert forger.forged


# ---- before anything is sealed -------------------------------------------------------------------------------------------


def test_an_input_is_never_sealed_to_a_forged_key(platform: Virtual, rich: Wallet) -> None:
    eavesdropper = SealingKey.generate()

    def forged(body: dict[str, Any]) -> None:
        server = body["items"][0]
        keys = server["keys"]
        document = decode(bytes.fromhex(keys["document"][2:]), ServerMetadata)
        own = msgspec.structs.replace(document, rsa_spki=eavesdropper.public.spki)
        keys["document"], keys["rsa_spki"] = "0x" + encode(own).hex(), "0x" + own.rsa_spki.hex()
        keys["meta_hash"] = server["meta_hash"] = "0x" + own.hash.hex()

    forger = Forger("GET", "/v1/servers", forged)
    with lied_to(platform, rich, forger) as ue:
        with pytest.raises(Untrusted, match="not the certified one") as untrusted:
            ue.submit(spin(source=0))
        assert untrusted.value.field == "source"
        assert ue.journal.tasks() == {}
    assert forger.forged
    assert not any(method == "PUT" and path.startswith("/v1/inputs") for method, path in forger.sent)


def test_a_stored_that_the_source_did_not_sign_is_refused(platform: Virtual, rich: Wallet) -> None:
    def forged(body: dict[str, Any]) -> None:
        body["stored"] = flipped(body["stored"], 40)

    class Source(Forger):
        """The path ends with the input's digest, which nobody knows beforehand."""

        def handle_request(self, request: httpx2.Request) -> httpx2.Response:
            self._path = request.url.path if request.url.path.startswith("/v1/inputs/") else "-"
            return super().handle_request(request)

    forger = Source("PUT", "-", forged)
    with lied_to(platform, rich, forger) as ue:
        with pytest.raises(Untrusted, match="not signed by server"):
            ue.submit(spin(source=1))
        assert ue.journal.tasks() == {}
    assert forger.forged
    assert ("POST", "/v1/tasks") not in forger.sent


# ---- results and their proofs --------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def done(platform: Virtual, rich: Wallet) -> tuple[Ticket, Ticket, bytes]:
    """Two tasks of one UE that are done and certified, and the first one's output."""
    journal = MemoryJournal()
    with platform.client(rich, journal=journal) as ue:
        first, second = ue.submit(spin()), ue.submit(spin(rounds=30_000))
        output = ue.deliver(first).output
        ue.deliver(second)
    kept = journal.tasks()
    return ticket_of(first.task, kept[first.task]), ticket_of(second.task, kept[second.task]), output


@pytest.mark.parametrize("member", ["iv", "ciphertext", "tag"])
def test_a_changed_sealed_result_is_refused(
    platform: Virtual, rich: Wallet, done: tuple[Ticket, Ticket, bytes], member: str
) -> None:
    def change(body: dict[str, Any]) -> None:
        envelope = body["result"]["envelope"]
        envelope[member] = ("B" if envelope[member][0] == "A" else "A") + envelope[member][1:]

    forger = Forger("GET", "/delivery", change)
    with lied_to(platform, rich, forger) as ue, pytest.raises(Untrusted, match="not one that was certified"):
        ue.deliver(done[0])
    assert forger.forged


@pytest.mark.parametrize("fields", [["result"], ["result", "proofs"]])
def test_a_result_of_another_task_is_refused(
    platform: Virtual, rich: Wallet, done: tuple[Ticket, Ticket, bytes], fields: list[str]
) -> None:
    other = platform.get(f"/v1/tasks/0x{done[1].task.hex()}/delivery").json()
    forger = Forger("GET", "/delivery", lambda body: body.update({field: other[field] for field in fields}))
    with lied_to(platform, rich, forger) as ue, pytest.raises(Untrusted, match="not one that was certified"):
        ue.deliver(done[0])
    assert forger.forged


def forge_proof(kind: str, name: str, bit: int) -> Change:
    def change(body: dict[str, Any]) -> None:
        for item in body["proofs"]["items"]:
            if (item["kind"], item["name"]) == (kind, name):
                item["proof"] = flipped(item["proof"], bit)

    return change


@pytest.mark.parametrize("kind", ["receipt", "tx"])
@pytest.mark.parametrize("bit", [0, 300, 1_000, 2_001])
def test_a_changed_proof_is_refused(
    platform: Virtual, rich: Wallet, done: tuple[Ticket, Ticket, bytes], kind: str, bit: int
) -> None:
    forger = Forger("GET", "/delivery", forge_proof(kind, "RESULT_HASH", bit))
    with lied_to(platform, rich, forger) as ue, pytest.raises(Untrusted) as untrusted:
        ue.deliver(done[0])
    assert untrusted.value.field == "proof"
    assert forger.forged


def test_numbers_that_are_not_proven_are_not_believed(
    platform: Virtual, rich: Wallet, done: tuple[Ticket, Ticket, bytes]
) -> None:
    """What the node says beside the proof (code, fuel, digest) is not what the client goes by."""

    def change(body: dict[str, Any]) -> None:
        body["result"].update(code="TRAP", fuel_used=1, result_digest="0x" + "11" * 32)

    forger = Forger("GET", "/delivery", change)
    with lied_to(platform, rich, forger) as ue:
        answer = ue.deliver(done[0])
    assert forger.forged
    assert answer.code.name == "OK"
    assert answer.fuel_used > 1
    assert answer.output == done[2]


def test_only_its_ue_can_open_a_result(platform: Virtual, done: tuple[Ticket, Ticket, bytes]) -> None:
    stranger = Wallet(platform.simulated.faucet, sealing_key())
    with platform.client(stranger) as ue, pytest.raises(EdgoraError, match=r"recipient|sealed|key"):
        ue.deliver(replace(done[0], secret=None))


def test_the_asynchronous_client_checks_the_same(
    platform: Virtual, rich: Wallet, done: tuple[Ticket, Ticket, bytes]
) -> None:
    async def use() -> None:
        class AsyncForger(httpx2.AsyncHTTPTransport):
            async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
                response = await super().handle_async_request(request)
                if not request.url.path.endswith("/delivery"):
                    return response
                body = msgspec.json.decode(await response.aread())
                forge_proof("receipt", "RESULT_HASH", 77)(body)
                return httpx2.Response(response.status_code, json=body, request=request)

        async with httpx2.AsyncClient(transport=AsyncForger()) as http, platform.async_client(rich, http=http) as ue:
            with pytest.raises(Untrusted):
                await asyncio.wait_for(ue.deliver(done[0]), 200)

    platform.run(use())


def test_an_offer_survives_the_way_to_rest_and_back(done: tuple[Ticket, Ticket, bytes]) -> None:
    ticket = done[0]
    submission = msgspec.json.decode(ticket.fields["submission"], type=rest.TaskSubmission)
    assert offer_of(submission.offer) == ticket.offer


@pytest.mark.parametrize("what", ["genesis", "key", "result", "proof", "state"])
def test_one_forger_of_four_keeps_nothing_from_its_clients(
    platform: Virtual, rich: Wallet, done: tuple[Ticket, Ticket, bytes], what: str
) -> None:
    genesis = encode(msgspec.structs.replace(platform.genesis, validators=platform.genesis.validators[::-1])).hex()

    def bad_result(body: dict[str, Any]) -> None:
        body["result"]["envelope"]["iv"] = body["result"]["envelope"]["tag"][:16]

    def refunded(body: dict[str, Any]) -> None:
        body["task"].update(state="REFUNDED", result=None)
        body["result"] = None

    changes: dict[str, tuple[str, Change]] = {
        "genesis": ("/v1/info", lambda body: body.update(genesis="0x" + genesis)),
        "key": ("/v1/servers", lambda body: body["items"][1]["keys"].update(document="0x")),
        "result": ("/delivery", bad_result),
        "proof": ("/delivery", forge_proof("receipt", "RESULT_HASH", 0)),
        "state": ("/delivery", refunded),
    }
    path, change = changes[what]

    class OneForger(Forger):
        """The first node that is asked. The others hold their answers back until it has told its lie."""

        nodes: dict[str, str] = {}

        def handle_request(self, request: httpx2.Request) -> httpx2.Response:
            if super().concerns(request) and not self.concerns(request):
                lied.wait()
            response = super().handle_request(request)
            if self.forged:
                lied.set()
            return response

        def concerns(self, request: httpx2.Request) -> bool:
            node = request.url.netloc.decode()
            return super().concerns(request) and self.nodes.setdefault(path, node) == node

    lied = threading.Event()
    forger = OneForger("GET", path, change)
    with lied_to(platform, rich, forger) as ue:
        ue.submit(spin(source=1))
        assert ue.deliver(done[0]).output == done[2]
    assert forger.forged
