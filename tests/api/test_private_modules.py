"""Who can read or run a user's own module: under version 11 of the rules, before it, and when it begins."""

from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import httpx2
import pytest
from msgspec import structs

from api.devices import TestUe
from api.world import Platform
from edgora import kernels
from edgora.client import Order
from edgora.lab.platform_sim import Hooks, SimulatedPlatform
from edgora.lab.platform_sim.echo_runner import WASM
from edgora.lab.platform_sim.platform import ADVERT
from edgora.node.data.bulk import MAX_LINK_MODULE
from edgora.node.data.peers import decode_answer, decode_request
from edgora.ports.blobs import StorageArea
from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Kind, Upgrade
from edgora.wire.market import events
from edgora.wire.market.transactions import MAX_MODULE, OfferFlag, ResultCode
from edgora.wire.tasks import peer
from edgora.wire.tasks.inputs import TaskInput

pytestmark = pytest.mark.asyncio
CHEAP, DEAR = (ADVERT.model_copy(update={"ask": ask}) for ask in (0.01, 1))


def module(octets):
    """A module with a secret in a custom section."""
    body = b"\6secret" + bytes(octets)
    length = bytes(len(body) >> shift & 127 | 128 for shift in (0, 7, 14)) + bytes((len(body) >> 21,))
    return WASM + b"\0" + length + body


OWN = module(10)
DIGEST, PATH = keccak(OWN), f"/v1/modules/0x{keccak(OWN).hex()}"
ORDER = Order(
    module=OWN, plaintext=TaskInput(b"", b"hello").pack(), fuel_limit=10**9, output_octets=4_096, memory_pages=16
)


async def ask(platform, caller, holder, request):
    return decode_answer(await platform.ledger.handlers[holder](caller, encode(request)))


async def download(platform, signer, holder, task, *, signed_for=None):
    content = peer.Download(task, holder if signed_for is None else signed_for)
    signature = platform.signing[signer].sign(content.digest(platform.genesis.ledger_domain()))
    query = {"task": f"0x{task.hex()}", "signature": f"0x{signature.hex()}"}
    return await platform.clients[holder].get(PATH, params=query)


async def gets_it(platform, caller, holder, task):
    """Whether a server gets the module for a task. Both ways must agree."""
    answer = await ask(platform, caller, holder, peer.GetModuleFor(DIGEST, 0, task))
    is_given = answer == peer.Chunk(len(OWN), OWN)
    assert ((await download(platform, caller, holder, task)).content == OWN) == is_given
    return is_given


async def running(platform, ue, source, **fields):
    """Return the id and the executor of a task that hangs."""
    draft = ue.sealed(source=source, args=b"hang", fuel_limit=10**10, **fields)
    await draft.submit()
    await platform.until(lambda: platform.state(draft.id) == "ASSIGNED")
    return draft.id, platform.ledger.market.task(draft.id).executor


def runs_of(platform):
    return [len(runner.jobs) for runner in platform.runners]


@pytest.mark.parametrize("version", [10, 11])
async def test_a_visitor_or_an_idle_server_reads_a_module_only_before_version_11(version):
    async with SimulatedPlatform(version=version) as platform:
        await platform.user().compute(replace(ORDER, source=0))
        client, is_public = platform.clients[0], version == 10
        for headers in ({}, {"Range": f"bytes=0-{len(OWN)}"}):
            assert ((await client.get(PATH, headers=headers)).content == OWN) == is_public
        assert (await client.head(PATH)).is_success == is_public
        assert await gets_it(platform, 3, 0, keccak(b"no task")) == is_public
        assert isinstance(await ask(platform, 3, 0, peer.GetModule(DIGEST, 0)), peer.Chunk) == is_public


async def test_an_executor_names_its_task_under_version_10_too():
    """The holder may be a few blocks ahead, and follow version 11 already."""
    requests = []

    def noting(handler):
        async def answer(caller, data):
            requests.append(decode_request(data))
            return await handler(caller, data)

        return answer

    platform = Platform(version=10, adverts=[DEAR, CHEAP])
    platform.hooks[0] = Hooks(answers=noting)
    async with platform:
        ue = await platform.funded_ue()
        await ue.put_module(0, OWN)
        task, executor = await running(platform, ue, 0, module_digest=DIGEST)
        await platform.until(lambda: runs_of(platform)[executor])
        assert [each for each in requests if isinstance(each, peer.GetModule)] == [peer.GetModuleFor(DIGEST, 0, task)]


async def test_a_kernel_is_public_and_stays_so_when_a_release_replaces_it():
    earlier = (Path(__file__).parents[1] / "released" / "matmul_600788a8.wasm").read_bytes()
    async with Platform() as platform:
        client = platform.clients[0]
        for digest, wasm in zip(kernels.load("matmul").digests, (earlier, kernels.load("matmul").wasm), strict=True):
            path = f"/v1/modules/0x{digest.hex()}"
            await client.put(path, content=wasm)
            assert (await client.get(path)).content == wasm
            assert (await client.head(path)).is_success
            assert (await ask(platform, 3, 0, peer.GetModule(digest, 0))).data == wasm
            assert (await TestUe(platform).sealed(module_digest=digest).upload()).status_code == 201


async def test_only_the_executor_gets_a_module_and_only_while_its_task_runs():
    async with Platform(adverts=[DEAR, CHEAP]) as platform:
        ue = await platform.funded_ue()
        await ue.put_module(0, OWN)
        task, executor = await running(platform, ue, 0, module_digest=DIGEST)
        assert executor == 1
        assert [await gets_it(platform, server, 0, task) for server in (1, 2, 3)] == [True, False, False]
        # Server 2 may have been asked first, and would show that request to the source.
        assert (await download(platform, 1, 0, task, signed_for=2)).status_code == 404
        other, executor = await running(platform, ue, 0)
        assert not await gets_it(platform, executor, 0, other)
        for runner in platform.runners:
            runner.released.set()
        await platform.until(lambda: platform.state(task) == "SETTLED")
        assert not await gets_it(platform, 1, 0, task)


async def test_a_source_takes_a_task_only_from_an_account_that_has_uploaded_the_module():
    async with Platform() as platform:
        owner, other, client = TestUe(platform), await platform.funded_ue(), platform.clients[0]
        await owner.put_module(0, OWN)  # before its first deposit
        await client.put(PATH, content=OWN)
        await client.put(f"{PATH}?offer=0x{keccak(WASM).hex()}&{other.signed(keccak(WASM))}", content=OWN)
        assert (await client.put(f"{PATH}?{other.signed(DIGEST)}", content=WASM)).status_code == 400
        await platform.reboot(0, 1)
        for ue, status in ((owner, 200), (other, 404)):
            assert (await client.head(PATH, params={"account": ue.address})).status_code == status
        assert (await owner.sealed(module_digest=DIGEST).upload()).status_code == 201
        problem = (await other.sealed(module_digest=DIGEST).upload()).json()
        assert (problem["rule"], problem["field"]) == ("MODULE_UNKNOWN", "offer.module_digest")
        assert other.address in problem["detail"]
        assert "signature" in problem["fix"]


@asynccontextmanager
async def with_a_thief(**how):
    """Servers 0 to 2 have the module from its owner, and have compiled it.

    Server 3 plays a source that knows only the digest: it takes the thief's tasks, and gives nobody the module.
    """

    def without_module(handler):
        async def answer(caller, data):
            is_module = isinstance(decode_request(data), peer.GetModule)
            return encode(peer.Refusal("not_found", "not here")) if is_module else await handler(caller, data)

        return answer

    platform = Platform(**how)
    platform.hooks[3] = Hooks(answers=without_module)
    async with platform:
        owner, thief = await platform.funded_ue(), await platform.funded_ue()
        for server in range(3):
            await owner.put_module(server, OWN)
            platform.runners[server].knows = lambda *_: True
        await thief.put_module(3, OWN)
        yield platform, thief


@pytest.mark.parametrize("flags", [0, OfferFlag.AUDITABLE], ids=["unaudited", "auditable"])
@pytest.mark.slow
async def test_no_executor_runs_another_accounts_module_for_a_source_that_checks_nothing(flags):
    async with with_a_thief(adverts=[CHEAP] * 3 + [ADVERT.model_copy(update={"ask": 1_000})]) as (platform, thief):
        task = await thief.submit(source=3, module_digest=DIGEST, flags=flags)
        await platform.until(lambda: platform.state(task) in {"SETTLED", "REFUNDED"}, 1_000)
        assert platform.events(events.ResultFiled) != []
        assert (platform.state(task), runs_of(platform)) == ("REFUNDED", [0, 0, 0, 0])


@pytest.mark.slow
async def test_no_checker_or_auditor_runs_another_accounts_module_for_such_an_executor():
    async with with_a_thief(adverts=[DEAR] * 3 + [CHEAP]) as (platform, thief):
        task = await thief.long(source=3, module_digest=DIGEST, verify=True, fine_price=10_000, run_ms=5_000).submit()
        await platform.until(lambda: platform.events(events.AuditFiled), 4_000)
        assert platform.events(events.TaskAssigned)[0].executor == 3
        assert (platform.state(task) != "SETTLED", runs_of(platform)) == (True, [0, 0, 0, 1])


async def test_a_seller_gets_no_module_by_selling_itself_a_task_that_names_it():
    async with Platform(strangers=1, adverts=[DEAR] * 4 + [CHEAP]) as platform:
        owner, thief = await platform.funded_ue(), await platform.funded_ue()
        for server in range(4):
            await owner.put_module(server, OWN)
        await thief.put_module(3, OWN)  # only so that some source takes the task
        task, executor = await running(platform, thief, 3, module_digest=DIGEST)
        assert executor == 4
        assert [await gets_it(platform, 4, holder, task) for holder in range(4)] == [False, False, False, True]


@pytest.mark.slow
@pytest.mark.parametrize("octets", [10, MAX_LINK_MODULE, MAX_MODULE], ids=["links", "either", "http"])
async def test_two_accounts_have_one_module_checked(octets):
    async with SimulatedPlatform(adverts=[DEAR, CHEAP]) as platform:
        order = replace(ORDER, module=module(octets), runtime="wasi", run_ms=5_000, source=0, verify=True)
        for user in (platform.user(), platform.user()):
            delivery = await user.compute(order)
            assert (delivery.output, delivery.executor) == (b"olleh", 1)
        assert platform.events(events.TaskReopened) == []


class Link(httpx2.AsyncBaseTransport):
    """Counts a user's uploads of the module."""

    uploads = 0

    def __call__(self, inner):
        self.inner = inner
        return self

    async def handle_async_request(self, request):
        self.uploads += (request.method, request.url.path) == ("PUT", PATH)
        return await self.inner.handle_async_request(request)


async def test_a_client_runs_a_module_that_another_account_has_uploaded_first():
    async with SimulatedPlatform() as platform:
        order, link = replace(ORDER, source=0), Link()
        await platform.user().compute(order)
        first = platform.user(wrap=link)
        for user in (first, platform.user(wrap=link, wallet=first.session.wallet)):
            assert (await user.compute(order)).output == b"olleh"
        assert link.uploads == 1


@pytest.mark.slow
@pytest.mark.parametrize("lacks_grants", [False, True], ids=["stored with grants", "stored without"])
async def test_a_task_of_version_10_is_audited_under_version_11(lacks_grants):
    params = structs.replace(SimulatedPlatform().genesis.market, audit_bps=10_000)
    async with Platform(version=10, params=params, adverts=[DEAR, CHEAP]) as platform:
        for client in platform.clients[:2]:
            await client.put(PATH, content=OWN)
        ue = await platform.funded_ue()
        task, _ = await running(platform, ue, 0, module_digest=DIGEST, flags=OfferFlag.AUDITABLE)
        for server in range(4) if lacks_grants else ():  # as in the data that releases before 0.10.0 have stored
            await platform.kill(server)
            platform.blobs(server).delete(StorageArea.MODULES, DIGEST + ue.key.address)
            await platform.add_node(server)
        for node in platform.nodes[:3]:
            await node._outbox.send(Kind.RECONFIG, encode(Upgrade(11, 0)))
        while any(node.follower.rules_version < 11 for node in platform.nodes):
            await platform.nodes[0]._outbox.send(Kind.NOOP, b"")
        assert platform.state(task) == "ASSIGNED"
        for runner in platform.runners:
            runner.released.set()
        await platform.until(lambda: platform.state(task) in {"SETTLED", "REFUNDED"}, 4_000)
        assert platform.state(task) == "SETTLED"
        assert {each.code for each in platform.events(events.AuditFiled)} == {ResultCode.OK}
        assert (await platform.clients[0].get(PATH)).status_code == 404
