"""What the real nodes and the SDK do about liars, accidents and strangers, with the default market."""

import asyncio
import json
import logging
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import structs

from edgora.client import Order
from edgora.client.keys.trust import Untrusted, hex0x
from edgora.client.proofs import check_document, document_of
from edgora.client.tasks.transactions import post_task_action
from edgora.crypto.seal import Envelope
from edgora.lab.platform_sim import Hooks, SimulatedPlatform
from edgora.lab.platform_sim.echo_runner import WASM
from edgora.lab.platform_sim.platform import ADVERT
from edgora.lab.platform_sim.seeds import known_sealing_key
from edgora.node.data.bulk import Bulk
from edgora.node.data.peers import decode_answer, decode_request
from edgora.node.runs.drain import FINISH_S
from edgora.wire.chain.settlement import decode_payload
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Refused
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market import events
from edgora.wire.market.transactions import Admit, Dispute, ResultCode
from edgora.wire.tasks import peer
from edgora.wire.tasks.inputs import TaskInput
from support.plugins.sizes import sized

pytestmark = pytest.mark.asyncio
ORDER = Order(
    module=WASM,
    plaintext=TaskInput(b"", b"hello" * 200).pack(),
    fuel_limit=10**7,
    output_octets=4_096,
    memory_pages=16,
    verify=False,
    servers="any",
)
ON_0 = replace(ORDER, source=0, at_source=True)
HANGS = TaskInput(b"hang", b"hello").pack()
CHEAP, DEAR = (ADVERT.model_copy(update={"ask": ask}) for ask in (0.01, 1))
GRACE_S = 1_800


def answering(change):
    """The hooks of a node whose answers to other servers pass through `change(request, answer)`."""

    def wrap(handler):
        async def answer(caller, data):
            return encode(await change(decode_request(data), decode_answer(await handler(caller, data))))

        return answer

    return Hooks(answers=wrap)


async def false_result_key(_, answer):
    other = known_sealing_key(5).public.spki
    return structs.replace(answer, result_key=other) if isinstance(answer, peer.InputAnswer) else answer


async def rubbish_result_key(_, answer):
    return structs.replace(answer, result_key=b"rubbish") if isinstance(answer, peer.InputAnswer) else answer


async def false_context(_, answer):
    if not isinstance(answer, peer.InputAnswer):
        return answer
    return structs.replace(answer, head=encode(structs.replace(decode(answer.head, Envelope), aad=bytes(160))))


async def byte_by_byte(_, answer):
    if not isinstance(answer, peer.InputAnswer):
        return answer
    await asyncio.sleep(4)
    return structs.replace(answer, data=answer.data[:1])


async def no_module(request, answer):
    return peer.Refusal("not_found", "not here") if isinstance(request, peer.GetModule) else answer


INPUT_TRICKS = [false_result_key, rubbish_result_key, false_context, byte_by_byte]


async def computed(platform, order):
    """A task that is done, and its user, who can still dispute it."""
    user = platform.user(nearest=1)
    task = (await user.compute(order)).task
    return task, user


async def dispute(user, task):
    await user._run(post_task_action(user.session, "dispute", Kind.DISPUTE, Dispute(task), 2))


async def ended(platform, task, seconds=3 * GRACE_S):
    """Why a task was not paid, or None if it was."""
    async with asyncio.timeout(seconds):
        while platform.state(task, 1) not in {"SETTLED", "REFUNDED"} or platform.ledger.market.batch():
            await asyncio.sleep(5)
    return next((event.reason.code for event in platform.events(events.TaskEnded) if event.offer_id == task), None)


def fined(platform):
    """The servers from whose stake the chain has taken something."""
    return {part.server for data in platform.chain.payloads for part in decode_payload(data, 6).penalties}


def sparing(**arguments):
    """A platform that audits only what is disputed."""
    platform = SimulatedPlatform(**arguments)
    return SimulatedPlatform(**arguments, params=structs.replace(platform.genesis.market, audit_bps=0))


@pytest.mark.slow
@pytest.mark.parametrize("trick", [*sized(INPUT_TRICKS[:-1], INPUT_TRICKS), no_module])
async def test_an_executor_that_keeps_its_auditors_from_running_the_task_is_fined(trick):
    platform = sparing()
    platform.hooks[0] = answering(trick)
    async with platform:
        task, user = await computed(platform, ON_0)
        await dispute(user, task)
        assert (await ended(platform, task), fined(platform)) == ("NO_KEY", {0})


@pytest.mark.slow
@pytest.mark.parametrize("trick", INPUT_TRICKS)
async def test_auditors_go_on_to_an_honest_source(trick):
    platform = sparing(adverts=[CHEAP])
    platform.hooks[0] = answering(trick)
    async with platform:
        task, user = await computed(platform, replace(ORDER, source=1, fuel_limit=10**9))
        await dispute(user, task)
        assert (await ended(platform, task, 60), fined(platform)) == (None, set())
        assert [event.executor for event in platform.events(events.ResultFiled)] == [0]


@pytest.mark.slow
@pytest.mark.parametrize("trick", INPUT_TRICKS)
async def test_a_source_makes_no_executor_late_or_wrong(trick):
    platform = SimulatedPlatform(adverts=[DEAR])
    platform.hooks[0] = answering(trick)
    async with platform:
        delivery = await platform.user().compute(replace(ORDER, source=0, fuel_limit=10**9))
        assert delivery.output == b"olleh" * 200
        assert [event.code for event in platform.events(events.ResultFiled)] == [ResultCode.UNAVAILABLE, ResultCode.OK]
        assert [server.id for server in platform.ledger.market.servers() if server.late or server.disputed] == []


@pytest.mark.slow
@pytest.mark.parametrize("withheld", [peer.GetModule, peer.GetInputShared], ids=["module", "input"])
async def test_a_source_cannot_pass_a_task_to_another_server_by_withholding_it(withheld):
    async def stays_silent(request, answer):
        if isinstance(request, withheld):
            await asyncio.Event().wait()
        return answer

    platform = SimulatedPlatform(adverts=[DEAR, ADVERT, CHEAP])
    platform.hooks[0] = answering(stays_silent)
    async with platform:
        delivery = await platform.user().compute(replace(ORDER, source=0, fuel_limit=10**9))
        assert delivery.output == b"olleh" * 200
        assert [event.executor for event in platform.events(events.TaskAssigned)] == [2, 2]


@pytest.mark.slow
async def test_a_silent_link_leaves_time_for_another_server_if_the_user_is_away():
    def not_to_2(handler):
        async def answer(caller, data):
            if caller == 2:
                await asyncio.Event().wait()
            return await handler(caller, data)

        return answer

    platform = SimulatedPlatform(adverts=[DEAR, ADVERT, CHEAP])
    platform.hooks[0] = Hooks(answers=not_to_2)
    async with platform:
        ticket = await platform.user().submit(replace(ORDER, source=0, fuel_limit=10**9))
        assert await ended(platform, ticket.task) is None
        assert [event.executor for event in platform.events(events.TaskAssigned)] == [2, 2, 1]


async def test_a_long_poll_ends_when_the_executor_needs_the_input():
    platform = SimulatedPlatform(adverts=[DEAR, ADVERT, CHEAP])
    platform.hooks[0] = answering(false_context)
    async with platform:
        ticket = await platform.user().submit(replace(ORDER, source=0, fuel_limit=10**9))
        async with asyncio.timeout(5):
            reply = await platform.clients[1].get(f"/v1/tasks/{hex0x(ticket.task)}/delivery?timeout_ms=10000")
        task = reply.json()["task"]
        assert (task["state"], task["executor"], task["reason"]["code"]) == ("ASSIGNED", 2, "UNAVAILABLE")


@pytest.mark.slow
@pytest.mark.parametrize("lie", [{"signature": bytes(65)}, {"server": 3}])
async def test_a_holder_with_a_false_confirmation_is_passed_over(lie):
    async def false_confirmation(_, answer):
        return structs.replace(answer, **lie) if isinstance(answer, peer.Kept) else answer

    platform = SimulatedPlatform(adverts=[DEAR])
    platform.hooks[0] = answering(false_confirmation)
    async with platform:
        await platform.user().compute(replace(ORDER, source=0, fuel_limit=10**9))
        assert [receipt.code for _, receipt in platform.ordered(Kind.RESULT_HASH)][:1] == [0]
        assert platform.events(events.TaskReopened) == []


@pytest.mark.slow
async def test_a_cancel_while_the_finished_result_is_copied_does_not_cut_the_pay():
    copying = asyncio.Event()

    async def slow_copy(request, answer):
        if isinstance(request, peer.HoldResult):
            copying.set()
            await asyncio.sleep(0.9)
        return answer

    platform = sparing()
    platform.hooks.update({holder: answering(slow_copy) for holder in (1, 2, 3)})
    large = replace(ON_0, plaintext=TaskInput(b"", bytes(3 * peer.CHUNK)).pack(), output_octets=4 * peer.CHUNK)
    async with platform:
        user = platform.user()
        ticket = await user.submit(large)
        await copying.wait()
        await user.cancel(ticket.task)
        assert await ended(platform, ticket.task) is None
        task = platform.ledger.market.task(ticket.task)
        assert task.result.filed_ms > task.run.cancel_ms + 2_000 > 2_000
        assert task.charged_fuel == task.result.filing.fuel_used > 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("away_s", "outcome"),
    [*sized([], [(86, (None, set()))]), (GRACE_S, (None, set())), (GRACE_S + 60, ("NO_KEY", {0}))],
)
async def test_an_executor_that_is_away_during_an_audit_has_half_an_hour(away_s, outcome):
    async with sparing() as platform:
        task, user = await computed(platform, ON_0)
        await platform.kill(0)
        await dispute(user, task)
        await asyncio.sleep(away_s)
        await platform.add_node(0)
        assert (await ended(platform, task), fined(platform)) == outcome
        await platform.until(lambda: platform.ledger.market.is_live(platform.ledger.market.server(0)))


@pytest.mark.slow
async def test_an_executor_is_paid_although_its_auditors_are_busy_for_ten_minutes():
    async with sparing() as platform:
        platform.runners[0].released.set()
        task, user = await computed(platform, replace(ON_0, plaintext=HANGS))
        await dispute(user, task)
        await asyncio.sleep(600)
        platform.runners[2].released.set()
        assert (await ended(platform, task), fined(platform)) == (None, set())


@pytest.mark.slow
async def test_auditors_that_stay_busy_do_not_accuse_an_executor_that_came_back_late():
    async with sparing() as platform:
        platform.runners[0].released.set()
        task, user = await computed(platform, replace(ON_0, plaintext=HANGS))
        await platform.kill(0)
        await dispute(user, task)
        await asyncio.sleep(GRACE_S - 300)
        await platform.add_node(0)
        assert (await ended(platform, task), fined(platform)) == ("AUDIT_OWED", set())


@pytest.mark.slow
async def test_a_standstill_of_the_ledger_makes_nobody_late():
    async with SimulatedPlatform() as platform:
        ticket = await platform.user().submit(replace(ON_0, plaintext=HANGS))
        await platform.runners[0].begun.wait()
        await platform.stand_still(600)
        assert await ended(platform, ticket.task) == "STANDSTILL"
        assert platform.ledger.market.server(0).late == 0


# ---- strangers -------------------------------------------------------------------------------------------------------


async def admit(platform, server):
    for node in platform.nodes[:3]:
        await node._outbox.send(Kind.ADMIT, encode(Admit(server, admitted=True)))


def doubt_of_javascript(platform, proofs, task, cipher_digest):
    trust = (Path(__file__).parents[2] / "clients/edgora/js/keys/trust.js").as_uri()
    code = f"""
        import {{ readFileSync }} from "node:fs";
        import {{ Trust }} from "{trust}";
        const [genesis, {{ items, confirmations }}, task, digest] = JSON.parse(readFileSync(0));
        const trust = new Trust(genesis, null);
        console.log(JSON.stringify(trust.doubtOf(task, trust.certifiedResult(task, digest, items), confirmations, 2)));
    """
    given = json.dumps([hex0x(encode(platform.genesis)), proofs, hex0x(task), hex0x(cipher_digest)])
    return json.loads(subprocess.check_output(["node", "--input-type=module", "-e", code], input=given.encode()))


@pytest.mark.slow
async def test_cheap_strangers_get_plain_tasks_and_no_verified_ones():
    async with SimulatedPlatform(strangers=2, adverts=[ADVERT] * 4 + [CHEAP] * 2) as platform:
        user, order = platform.user(), replace(ORDER, fuel_limit=10**9)
        assert (await user.compute(order)).executor in {4, 5}
        verified = await user.compute(replace(order, verify=True))
        assert {verified.executor, *verified.confirmed_by} <= {0, 1, 2, 3}
        assert [server.audits for server in await user.servers()] == [True] * 4 + [False] * 2


@pytest.mark.slow
async def test_the_proof_of_an_admitted_servers_result_holds_offline():
    async with SimulatedPlatform(strangers=1) as platform:
        await admit(platform, 4)
        user = platform.user()
        ticket = await user.submit(replace(ORDER, source=4, at_source=True, verify=True))
        delivery = await user.deliver(ticket)
        document = document_of(user.session.known()[0], ticket, delivery, with_salt=True)
        checks = {check.name: check for check in check_document(document, None, delivery.output)}
        assert [check.sentence for check in checks.values() if not check.ok] == []
        assert checks["verified"].sentence.startswith("servers 4 and ")


@pytest.mark.slow
@pytest.mark.parametrize("is_verified", [False, True])
async def test_both_clients_count_a_strangers_confirmation_only_if_it_is_admitted(monkeypatch, is_verified):
    if not is_verified:  # as in the stored proofs of rules that let every server audit
        monkeypatch.setattr("edgora.market.machine.FILING_COUNTS", b"")
    paced = ADVERT.model_copy(update={"speed": 10**8})  # a server with cores is drawn before these
    async with SimulatedPlatform(strangers=1, adverts=[ADVERT, paced, paced, paced]) as platform:
        await admit(platform, 4)
        user = platform.user()
        ticket = await user.submit(replace(ON_0, verify=True))
        if is_verified:
            assert (await user.deliver(ticket)).confirmed_by == (4,)
        else:
            with pytest.raises(
                Untrusted, match=r"1 of 2 servers .* server 4 filed the same, but was neither a validator"
            ):
                await user.deliver(ticket)
        proofs = (await platform.clients[0].get(f"/v1/tasks/{hex0x(ticket.task)}/proof")).json()
        (filed,) = platform.events(events.ResultFiled)
        doubt = doubt_of_javascript(platform, proofs, ticket.task, filed.cipher_digest)
        assert doubt is None if is_verified else "server 4 filed the same, but was neither" in doubt


@pytest.mark.slow
async def test_a_verified_task_passes_by_a_cheap_stranger():
    async with SimulatedPlatform(strangers=1, adverts=[ADVERT] * 4 + [CHEAP]) as platform:
        user, order = platform.user(nearest=4), replace(ORDER, fuel_limit=10**9, verify=True)
        with pytest.raises(Refused, match="or a live validator, and server 4 is none"):
            await user.compute(replace(order, source=4))
        delivery = await user.compute(order)
        assert len({delivery.executor, *delivery.confirmed_by} - {4}) == 2
        assert len(platform.events(events.TaskOpened)) == 1


# ---- a node that is stopped ------------------------------------------------------------------------------------------


async def test_a_node_that_owes_nothing_stops_as_soon_as_it_has_withdrawn():
    async with SimulatedPlatform() as platform:
        began_ms = platform.clock.now_ms()
        assert not any(await platform.nodes[0].drain())
        server = platform.ledger.market.server(0)
        assert server.has_withdrawn
        assert began_ms <= server.advert_ms <= platform.clock.now_ms() <= server.advert_ms + 100


@pytest.mark.slow
async def test_a_source_that_leaves_no_time_to_store_the_result_makes_no_server_late(monkeypatch):
    def delay(name, seconds):
        async def first_time_late(*args, **kwargs):
            monkeypatch.setattr(Bulk, name, original)
            await asyncio.sleep(seconds)
            return await original(*args, **kwargs)

        original = getattr(Bulk, name)
        monkeypatch.setattr(Bulk, name, first_time_late)

    async with SimulatedPlatform(adverts=[ADVERT.model_copy(update={"ask": 1000})]) as platform:
        delay("sealed_input", 10)
        delay("replicate_result", 600)
        await platform.user().submit(replace(ON_0, price=None, at_source=False))
        await platform.until(lambda: platform.events(events.TaskReopened), 600)
        assert platform.events(events.TaskReopened)[0].reason.code == "UNAVAILABLE"
        assert not platform.ledger.market.execution.state.standings


@pytest.mark.slow
async def test_a_node_finishes_its_run_and_waits_until_the_result_stands(caplog):
    async with SimulatedPlatform() as platform:
        ticket = await platform.user().submit(replace(ON_0, plaintext=HANGS))
        await platform.runners[0].begun.wait()
        for runner in platform.runners:
            asyncio.get_running_loop().call_later(FINISH_S / 3, runner.released.set)
        assert not any(await platform.nodes[0].drain())
        await platform.kill(0)
        assert await ended(platform, ticket.task) is None
        assert not platform.ledger.market.is_live(platform.ledger.market.server(0))
        assert "stopping: owes nothing more" in caplog.messages
        await platform.add_node(0)
        await platform.until(lambda: platform.ledger.market.is_live(platform.ledger.market.server(0)), 5)


@pytest.mark.slow
async def test_a_node_hands_a_long_run_over_and_nobody_is_blamed():
    async with SimulatedPlatform(adverts=[CHEAP]) as platform:
        user = platform.user()
        ticket = await user.submit(replace(ORDER, plaintext=HANGS, source=1, fuel_limit=10**10))
        await platform.runners[0].begun.wait()
        for runner in platform.runners[1:]:
            runner.released.set()
        assert not any(await platform.nodes[0].drain())
        await platform.kill(0)
        assert (await user.deliver(ticket)).output == b"olleh"
        market = platform.ledger.market
        assert [event.reason.code for event in platform.events(events.TaskReopened)] == ["HANDED_OVER"]
        assert (market.server(0).late, market.task(ticket.task).excluded, len(market.execution.state.bans)) == (
            0,
            (0,),
            0,
        )


@pytest.mark.slow
async def test_a_node_that_leaves_an_audit_of_its_result_open_says_when_it_must_be_back(caplog):
    async with sparing() as platform:
        platform.runners[0].released.set()
        task, user = await computed(platform, replace(ON_0, plaintext=HANGS))
        await dispute(user, task)
        await platform.until(lambda: platform.nodes[0].follower.market.task(task).audit.number)
        assert (await platform.nodes[0].drain()).results == [task]
        (warning,) = [r for r in caplog.records if r.levelno == logging.WARNING and getattr(r, "task", None) == task]
        assert warning.detail == "start this node again within 1800 s, or it may be fined"
