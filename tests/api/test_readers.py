"""Who can read a task, and what a user needs of sellers: the limit `servers`, the choice of a source, and logs."""

import asyncio
import json
from contextlib import asynccontextmanager
from dataclasses import asdict, replace

import httpx2
import pytest

from edgora import Refused
from edgora.client import Journal, Program
from edgora.client.functions.calls import single_call
from edgora.compute.limits import RunResult
from edgora.crypto.seal import seal
from edgora.lab.platform_sim import SimulatedPlatform
from edgora.lab.platform_sim.echo_runner import WASM, EchoRunner
from edgora.lab.platform_sim.platform import ADVERT
from edgora.node.data.peers import decode_answer
from edgora.node.data.records import context_of
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market import events
from edgora.wire.market.transactions import Admit, OfferFlag, ResultCode
from edgora.wire.tasks import peer
from edgora.wire.tasks.inputs import ProgramOutput, RunLog
from support.platforms.embedded import spin

pytestmark = pytest.mark.asyncio
SELLER, STDERR = 4, b"a warning"
LARGE = bytes(1_100_000)


class Runner(EchoRunner):
    hangs, stdout, stderr = False, b"ok", STDERR

    async def run(self, job):
        if self.hangs:
            await asyncio.Future()
        return RunResult(
            ResultCode.OK, ProgramOutput(self.stdout, 0, ()).pack(), 1000, 1, log=RunLog("", 0, self.stderr)
        )


class Link(httpx2.AsyncBaseTransport):
    """A user's link. It notes each request, and lets `change` edit each answer's JSON."""

    def __init__(self, change=None, more=()):
        self.change, self.more, self.urls = change, more, []

    def __call__(self, inner):
        self.inner = inner
        return self

    @property
    def to_sellers(self):
        return [url.path for url in self.urls if url.host >= f"node{SELLER}"]

    async def handle_async_request(self, request):
        self.urls.append(request.url)
        response = await self.inner.handle_async_request(request)
        if self.change is None or not request.url.path.endswith(("/servers", "/delivery", "/log", *self.more)):
            return response
        body = json.loads(await response.aread())
        self.change(request.url.path, body)
        return httpx2.Response(response.status_code, json=body)


@asynccontextmanager
async def consortium(sellers=1, hooks=None, **options):
    """Four validators, of which the first is the dearest, and sellers that undercut them all."""
    adverts = [ADVERT.model_copy(update={"ask": ask}) for ask in (0.024, 0.016, 0.020, 0.012, *[0.002] * sellers)]
    platform = SimulatedPlatform(strangers=sellers, adverts=adverts, runner=lambda _: Runner(), **options)
    platform.hooks.update(hooks or {})
    async with platform:
        await asyncio.sleep(15)  # of virtual time, in which the nodes learn each other's keys
        yield platform


def user_of(platform, node=0, **options):
    """A user who names one node."""
    urls, platform.urls = platform.urls, [platform.urls[node]]
    user = platform.user(**options)
    platform.urls = urls
    return user


def offers(platform):
    return [event.offer for event in platform.events(events.TaskOpened)]


def readers(platform):
    executors = {event.executor for event in platform.events(events.TaskAssigned)}
    return executors | {offer.source for offer in offers(platform)}


@pytest.mark.slow
async def test_no_operation_for_members_reaches_a_seller_even_if_the_user_names_it():
    async with consortium() as platform:
        user = user_of(platform, SELLER, verify=False, servers="any")
        limited = user.limited(servers="members")
        await user.run(Program(WASM, LARGE, verify=True))
        await user.run(Program(WASM, LARGE), servers="members")
        await user_of(platform, SELLER, unpickle=True).run(Program(WASM))
        await user_of(platform, SELLER, servers="members").compute(spin())
        await limited.run(Program(WASM), await user.plan(Program(WASM)))
        assert len([each async for each in limited.map(Program(WASM), [b"a"])]) == 1
        async with user.channel(Program(WASM), servers="members") as near:
            await near(b"a")
        ticket = await user.submit(replace(spin(), servers="members"), await user.quote(spin()))
        assert (await user.finish(ticket.task)).state == "SETTLED"
        assert SELLER not in readers(platform)
        unverified = [offer for offer in offers(platform) if not offer.flags & OfferFlag.VERIFY]
        assert {bool(offer.flags & OfferFlag.MEMBERS) for offer in unverified} == {True}
        for wrong, field in ({"source": SELLER}, "source"), ({"servers": "member"}, "servers"):
            with pytest.raises(Refused) as refusal:
                await limited.run(Program(WASM, **wrong))
            assert refusal.value.field == field
        assert (await user.run(Program(WASM))).servers == (SELLER,)


async def test_naming_a_seller_does_not_make_it_a_member():
    async with consortium() as platform:
        user = user_of(platform, SELLER, servers="members")
        assert (await user.run(Program(WASM))).ok
        with pytest.raises(Refused) as refusal:
            await user.run(Program(WASM, source=SELLER))
        assert (refusal.value.field, SELLER in readers(platform)) == ("source", False)


@pytest.mark.slow
async def test_calls_for_members_share_no_file_key_with_others(tmp_path):
    async with consortium() as platform:
        user = user_of(platform, journal=Journal(tmp_path / "journal"))
        open_to_all = await user.run(Program(WASM, LARGE, verify=False, servers="any"))
        limited = [await user.run(Program(WASM, LARGE, **limit)) for limit in ({"verify": False}, {"servers": "any"})]
        assert open_to_all.ticket.offer.files != limited[0].ticket.offer.files == limited[1].ticket.offer.files
        user.journal.close()


@pytest.mark.slow
async def test_a_nodes_word_makes_no_member_and_a_quorums_vote_does():
    def lie(path, body):
        if path == "/v1/servers":
            body["items"][SELLER] |= {"admitted": True, "audits": True}
        elif path.endswith("/delivery") and body["result"] and not lied:  # asks for the input on the seller's behalf
            lied.append(path)
            reason = {"code": "UNAVAILABLE", "subject": "", "numbers": [], "sentence": ""}
            body |= {"result": None, "task": body["task"] | {"state": "ASSIGNED", "executor": SELLER, "reason": reason}}

    async with consortium() as platform:
        for servers in "any", None:
            link, lied = Link(lie), []
            await user_of(platform, wrap=link, verify=False, servers=servers).run(Program(WASM, LARGE))
            assert any("/inputs/" in path for path in link.to_sellers) == (servers == "any")
        await admit(platform, admitted=True)
        assert (await user_of(platform, SELLER, verify=False).run(Program(WASM))).servers == (SELLER,)


async def admit(platform, *, admitted):
    for node in platform.nodes[:3]:
        await node._outbox.send(Kind.ADMIT, encode(Admit(SELLER, admitted)))
    height = platform.nodes[2].follower.height
    await platform.until(lambda: all(node.follower.certified_height >= height for node in platform.nodes))


async def test_a_server_whose_admission_has_ended_is_no_source_and_gets_no_key():
    async with consortium() as platform:
        await admit(platform, admitted=True)
        near_seller = user_of(platform, SELLER, servers="members")
        assert (await near_seller.compute(spin())).executor == SELLER
        platform.runners[SELLER].hangs = True
        ticket = await user_of(platform, servers="members").submit(spin())
        request = encode(peer.GetInputShared(ticket.task, 0))
        assert isinstance(decode_answer(await platform.consensus[SELLER].call(0, request, 5_000)), peer.InputAnswer)
        await admit(platform, admitted=False)
        assert isinstance(decode_answer(await platform.consensus[SELLER].call(0, request, 5_000)), peer.Refusal)
        assert (await near_seller.compute(spin())).executor != SELLER
        assert offers(platform)[-1].source != SELLER


async def let_all_print(platform, stdout, stderr):
    """Any result may be audited until it is paid, and a server whose result then differs gets no further task."""
    await platform.until(lambda: len(platform.events(events.TaskSettled)) == len(offers(platform)))
    for runner in platform.runners:
        runner.stdout, runner.stderr = stdout, stderr


@pytest.mark.slow
async def test_a_user_gets_result_and_stderr_without_a_request_to_the_seller():
    async with consortium() as platform:
        user = user_of(platform, wrap=(link := Link()), verify=False, servers="any")
        for stdout in b"ok", 5 * LARGE:
            await let_all_print(platform, stdout, STDERR)
            result = await user.run(Program(WASM, output_bytes=6 * len(LARGE)))
            assert (result.servers, result.stderr, result.stdout == stdout) == ((SELLER,), STDERR, True)
        await user.run(Program(WASM, LARGE, output_bytes=6 * len(LARGE)))
        async with user.channel(Program(WASM)) as near:
            await near(b"a")
        assert not any(url.path.endswith("/log") for url in link.urls)
        await let_all_print(platform, b"", b"")
        quiet = await user.compute(replace(spin(), label=""))  # a classic run, which then leaves no log
        assert (quiet.executor, quiet.log, link.to_sellers) == (SELLER, None, [])


@pytest.mark.slow
async def test_a_forged_log_is_not_believed_and_a_lost_one_is_reported(caplog):
    def forge(path, body):
        if path.endswith("/delivery") and body["result"]:
            context = context_of(platform.genesis, offers(platform)[-1])
            forged, _ = seal(RunLog("", 0, b"forged").pack(), [user.wallet.sealing.public], context, bytes)
            body["result"]["log"] = asdict(forged.to_jwe())
        elif path.endswith("/log") and is_withheld:
            body.clear()

    async with consortium() as platform:
        user = user_of(platform, wrap=Link(forge))
        for is_withheld in False, True:
            assert (await user.run(Program(WASM))).stderr == (b"" if is_withheld else STDERR)
            assert ("stderr of task" in caplog.text) == is_withheld


@pytest.mark.slow
async def test_more_hanging_sellers_than_members_fail_no_call_map_or_channel():
    async with consortium(sellers=5) as platform:
        for runner in platform.runners[SELLER:]:
            runner.hangs = True
        user = user_of(platform)
        async with user.channel(Program(WASM)) as near:
            assert (await near(b"a")).ok
        assert (await user.run(Program(WASM))).ok
        assert [each.ok async for each in user.map(Program(WASM), [b"a"])] == [True]
        assert max(offer.source for offer in offers(platform)) < SELLER


async def test_a_server_that_is_listed_as_last_is_not_picked_as_source():
    def mark(path, body):
        if path == "/v1/servers":
            body["items"][3]["last"] = True

    async with consortium() as platform:
        plans = [await user_of(platform, wrap=Link(change)).plan(Program(WASM, LARGE)) for change in (None, mark)]
        assert [plan.quote.source for plan in plans] == [3, 1]


async def test_the_limit_outlasts_a_plan_a_functions_keywords_and_a_node_that_names_old_rules():
    def name_old_rules(path, body):
        if path.endswith("/info"):
            body["rules"]["version"] = 3

    assert single_call(lambda: 0, (), {"servers": "members"}).program.servers == "members"
    with pytest.raises(Refused, match="the function may take it too"):
        single_call(lambda **_: 0, (), {"servers": "members"})
    async with consortium() as platform:
        user = user_of(platform)
        await user.run(Program(WASM), await user.limited(servers="members").plan(Program(WASM)))
        await user_of(platform, unpickle=True, wrap=Link(name_old_rules, ["/info"])).run(Program(WASM, verify=False))
        assert [bool(offer.flags & OfferFlag.MEMBERS) for offer in offers(platform)] == [True, True]
