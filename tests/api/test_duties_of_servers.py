"""What servers do with a task: run it, audit it, hand it on if one fails or lies, and keep its bytes as long as due."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace as changed
from functools import partial
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from api.world import PARAMS, Platform
from edgora.compute.limits import RunResult
from edgora.crypto.seal import Envelope, open_sealed, unwrap
from edgora.lab.platform_sim.echo_runner import EchoRunner
from edgora.node.data.records import InputRecord, context_of
from edgora.node.view.archive import decode_event
from edgora.ports.blobs import StorageArea
from edgora.ports.faults import Lie
from edgora.ports.runner import Job
from edgora.wire import rest
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import AuditDrawn, AuditFiled, ResultFiled, TaskReopened, Verdict
from edgora.wire.market.transactions import Draw, ResultHash, TaskState
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.tasks.peer import Answer, GetInputShared, GetModule, GetResult, HoldResult, Refusal

pytestmark = pytest.mark.asyncio(loop_scope="module")
AUDITED = replace(PARAMS, audit_bps=10_000)


async def test_every_task_is_audited_where_the_rule_says_so_and_a_liar_is_disputed() -> None:
    async with Platform(params=AUDITED) as platform:
        ue = await platform.funded_ue()
        task = await ue.submit(flags=1, source=0, data=b"check me")
        await platform.until(lambda: platform.state(task) == "SETTLED")
        drawn = platform.events(AuditDrawn)
        assert [(d.audited, len(d.auditors), d.witness is not None) for d in drawn] == [(True, 2, True)]
        verdict = platform.events(Verdict)[0]
        assert verdict.upheld
        assert len([tx for tx, _ in platform.ordered(Kind.DRAW)]) == 1
        draw = decode(platform.ordered(Kind.DRAW)[0][0].tx.payload, Draw)
        assert draw.up_to < platform.ledger.head.height
        filings = [*platform.events(ResultFiled), *platform.events(AuditFiled)]
        assert len(filings) >= 2
        assert len({(f.code, f.result_digest, f.fuel_used) for f in filings}) == 1

        for index, runner in enumerate(platform.runners):
            runner.run = partial(lie_as_executor, platform, index, runner.run)
        task = await ue.submit(flags=1, source=0)
        await platform.until(lambda: platform.state(task) in {"REFUNDED", "SETTLED"})
        found = (await platform.clients[1].get(f"/v1/tasks/{task}")).json()
        assert found["state"] == "REFUNDED"
        assert found["why"].startswith("disputed")
        assert platform.events(Verdict)[-1].against == (found["executor"],)
        answer = await platform.clients[1].get(f"/v1/tasks/{task}/result")
        assert (answer.status_code, answer.json()["code"]) == (409, "conflict")


async def test_a_result_waits_for_its_draw_no_longer_than_for_others_though_a_draw_may_take_a_minute() -> None:
    async with Platform(params=replace(PARAMS, draw_ms=60_000)) as platform:
        task = await (await platform.funded_ue()).submit(flags=1)
        await platform.until(lambda: platform.state(task) == "SETTLED")
        at = {type(decode_event(event.data)): event.time_ms for event in platform.ledger.store.events(0, 100_000)}
        assert at[AuditDrawn] - at[ResultFiled] < 1_000  # of the loop's time, which no machine makes longer


async def test_an_executor_that_seals_what_its_user_cannot_open_is_disputed() -> None:
    async with Platform(params=AUDITED) as platform:
        platform.lies = dict.fromkeys(range(4), Lie.FALSE_SEAL)
        ue = await platform.funded_ue()
        task = await ue.submit(flags=1, source=0)
        await platform.until(lambda: platform.state(task) == "DONE")
        platform.lies.clear()  # the auditors are honest
        await platform.until(lambda: platform.state(task) in {"REFUNDED", "SETTLED"})
        found = (await platform.clients[1].get(f"/v1/tasks/{task}")).json()
        assert (found["state"], found["reason"]["code"]) == ("REFUNDED", "LOST_DISPUTE")
        assert platform.events(Verdict)[-1].against == (found["executor"],)


async def lie_as_executor(
    platform: Platform, index: int, honest: Callable[[Job], Awaitable[RunResult]], job: Job
) -> RunResult:
    """What a server's runner says if it lies about the tasks that were given to it, and is honest as an auditor."""
    outcome = await honest(job)
    mine = any(task.executor == index for task in platform.ledger.market.tasks(TaskState.ASSIGNED))
    return changed(outcome, output=b"lie" + outcome.output) if mine else outcome


@pytest.mark.parametrize(("args", "code", "paid"), [(b"trap", "TRAP", 77), (b"", "OK", 1_005)])
async def test_paid_codes_are_paid(platform: Platform, args: bytes, code: str, paid: int) -> None:
    ue = await platform.funded_ue()
    task = await ue.submit(args=args)
    await platform.until(lambda: platform.state(task) == "SETTLED")
    found = (await platform.clients[0].get(f"/v1/tasks/{task}")).json()
    assert (found["result"]["code"], found["result"]["fuel_used"]) == (code, paid)


async def test_a_run_that_fails_tells_its_owner_why_and_nobody_else(platform: Platform) -> None:
    ue = await platform.funded_ue()
    draft = ue.sealed(args=b"trap", data=b"the plain input")
    posted = await draft.post((await draft.upload()).json()["stored"])
    task = posted.json()["task"]["id"]
    await platform.until(lambda: platform.state(task) == "SETTLED")
    executor = (await platform.clients[0].get(f"/v1/tasks/{task}")).json()["executor"]
    for server, client in enumerate(platform.clients):
        answer = await client.get(f"/v1/tasks/{task}/log")
        if server not in {executor, *(await client.get(f"/v1/tasks/{task}/result")).json()["holders"]}:
            assert answer.status_code == 404
            answer = await client.get(f"/v1/tasks/{task}/log?relay=true")
        if server != executor:
            assert answer.json()["tag"] == (await platform.clients[executor].get(f"/v1/tasks/{task}/log")).json()["tag"]
            continue
        envelope = Envelope.from_jwe(msgspec.json.decode(answer.content, type=rest.JweEnvelope))
        log = open_sealed(envelope, ue.sealing, context_of(platform.genesis, draft.offer), None).plaintext
        assert RunLog.unpack(log) == RunLog("trap", 3, b"cannot use the plain input")
    assert b"cannot use" not in b"".join(path.read_bytes() for path in platform.folder.rglob("*") if path.is_file())


async def test_what_pays_nothing_goes_to_another_server_once(platform: Platform) -> None:
    ue = await platform.funded_ue()
    task = await ue.submit(args=b"wall", source=2)
    await platform.until(lambda: platform.state(task) == "REFUNDED")
    found = (await platform.clients[0].get(f"/v1/tasks/{task}")).json()
    assert (found["reopened"], found["amount"]) == (1, "0")
    assert "wall time" in found["why"]
    filings = [
        (tx.tx.sender, decode(tx.tx.payload, ResultHash)) for tx, r in platform.ordered(Kind.RESULT_HASH) if not r.code
    ]
    assert len({sender for sender, filed in filings if filed.offer_id.hex() == task[2:]}) == 2
    account = (await platform.clients[0].get(f"/v1/accounts/{ue.address}")).json()
    assert (account["reserved"], account["spent"]) == ("0", "0")
    # A server whose task went back files a new advert by itself.
    await platform.until(lambda: all(platform.ledger.market.is_live(s) for s in platform.ledger.market.servers()))


async def test_inputs_leave_for_a_reason_on_the_ledger_only() -> None:
    async with Platform(params=replace(PARAMS, file_ms=400_000)) as platform:
        ue = await platform.funded_ue()
        draft = ue.sealed(source=1, args=b"hang")
        stored = (await draft.upload()).json()["stored"]
        assert (await draft.post(stored)).status_code == 202
        market = platform.ledger.market
        await platform.until(lambda: (t := market.task(draft.id)) is not None and t.state == TaskState.ASSIGNED)
        task = market.task(draft.id)
        assert task is not None
        executor = task.executor
        assert executor is not None
        await platform.until(lambda: any(r.jobs for r in platform.runners))
        stranger = next(i for i in range(4) if i not in {1, executor})

        async def ask(caller: int, request: Any, server: int = 1) -> Any:
            return decode(await platform.ledger.handlers[server](caller, encode(request)), Answer)

        given = await ask(executor, GetInputShared(draft.id, 0))
        assert given.total == draft.offer.input_octets
        assert given.data == draft.envelope.ciphertext
        held = HoldResult(draft.id, 0, bytes(32), bytes(32), 3, 0, b"abc")
        requests = (GetInputShared(draft.id, 0), GetResult(draft.id, 0), held, GetModule(bytes(32), 0))
        answers = await asyncio.gather(*(ask(stranger, request) for request in requests))
        assert all(isinstance(answer, Refusal) for answer in answers)
        assert "neither an assignment nor an audit" in answers[0].detail
        for garbage in (b"", b"\x91\xff", encode([9, 9])):
            assert isinstance(decode(await platform.ledger.handlers[1](0, garbage), Answer), Refusal)


async def test_tasks_of_a_server_that_went_away_go_to_others_at_once() -> None:
    async with Platform(params=replace(PARAMS, file_ms=400_000)) as platform:
        ue = await platform.funded_ue()
        draft = ue.sealed(source=1, args=b"hang")
        assert (await draft.post((await draft.upload()).json()["stored"])).status_code == 202
        market = platform.ledger.market

        def executor() -> int | None:
            task = market.task(draft.id)
            return None if task is None else task.executor

        await platform.until(lambda: executor() is not None)
        first = executor()
        platform.ledger.cut.add(first)
        await platform.until(lambda: executor() not in {None, first}, seconds=60)
        [event] = platform.events(TaskReopened)
        assert (event.server, event.reason.code) == (first, "ABSENT")
        assert market.server(first).late == 0


async def test_an_auditor_that_shuts_down_does_not_claim_that_it_got_no_key(caplog, monkeypatch) -> None:
    jobs = []
    run = EchoRunner.run

    async def closed_after_the_executor(runner: EchoRunner, job: Job) -> RunResult:
        jobs.append(job)
        if len(jobs) > 1:
            raise Unavailable("the runner is closed")
        return await run(runner, job)

    monkeypatch.setattr(EchoRunner, "run", closed_after_the_executor)
    async with Platform(params=AUDITED) as platform:
        ue = await platform.funded_ue()
        await ue.submit(flags=1, source=0, data=b"check me")
        await platform.until(lambda: caplog.messages.count("audit not filed") + len(platform.events(AuditFiled)) >= 2)
        assert platform.events(AuditFiled) == []


async def test_only_ciphertext_is_on_disk_and_the_key_is_resealed(platform: Platform) -> None:
    ue = await platform.funded_ue()
    secret = b"the plain input of this UE"
    task = await ue.submit(source=0, data=secret)
    await platform.until(lambda: platform.state(task) == "SETTLED")
    found = (await platform.clients[0].get(f"/v1/tasks/{task}")).json()
    octets = b"".join(path.read_bytes() for path in platform.folder.rglob("*") if path.is_file())
    assert secret not in octets
    assert secret[::-1] not in octets
    executor = found["executor"]
    record = decode(platform.blobs(executor).get(StorageArea.INPUTS, bytes.fromhex(task[2:])) or b"", InputRecord)
    assert unwrap(record.envelope, platform.sealing[executor], record.offer.key_commit)


async def test_a_result_outlives_its_executor(platform: Platform) -> None:
    ue = await platform.funded_ue()
    draft = ue.sealed(source=3, data=b"keep me")
    stored = (await draft.upload()).json()["stored"]
    posted = await draft.post(stored)
    task = posted.json()["task"]["id"]
    await platform.until(lambda: platform.state(task) == "SETTLED")
    found = (await platform.clients[0].get(f"/v1/tasks/{task}")).json()
    platform.ledger.cut.add(found["executor"])
    try:
        for node in set(range(4)) - {found["executor"]}:  # a holder, or one that asks them
            sealed = await platform.clients[node].get(f"/v1/tasks/{task}/result")
            assert sealed.status_code == 200, sealed.text
            assert draft.open_result(sealed.json()) == b"em peek"
    finally:
        platform.ledger.cut.clear()


async def test_a_source_that_cannot_be_reached_costs_nobody_its_name() -> None:
    async with Platform() as platform:
        ue = await platform.funded_ue()
        draft = ue.sealed(source=1, fuel_limit=1_000_000_000)
        filler = await ue.submit(source=1, args=b"hang", fuel_limit=1_900_000_000)  # the source itself has no room left
        await platform.until(lambda: platform.state(filler) == "ASSIGNED")
        assert (await platform.clients[0].get(f"/v1/tasks/{filler}")).json()["executor"] == 1
        stored = (await draft.upload()).json()["stored"]
        platform.ledger.cut.add(1)
        posted = await draft.post(stored)
        assert posted.status_code == 202, posted.text
        task = posted.json()["task"]["id"]
        await platform.until(
            lambda: any(decode(tx.tx.payload, ResultHash).code == 8 for tx, _ in platform.ordered(Kind.RESULT_HASH))
        )
        platform.ledger.cut.clear()
        servers = list(platform.ledger.market.servers())
        assert all(server.late == 0 for server in servers)
        assert platform.state(task) is not None


async def test_bulk_goes_when_its_time_is_over() -> None:
    async with Platform(params=replace(PARAMS, keep_ms=20_000)) as platform:
        ue = await platform.funded_ue()
        kept = ue.sealed(source=0)
        assert (await kept.upload()).status_code == 201
        task = await ue.submit(source=0)
        await platform.until(lambda: all(platform.state(task, i) == "SETTLED" for i in range(4)))
        rooms = [platform.blobs(i) for i in range(4)]
        name = bytes.fromhex(task[2:])
        assert any(room.has(StorageArea.RESULTS, name) for room in rooms)
        ended = platform.clock.now_ms()
        await platform.until(lambda: platform.clock.now_ms() > ended + 25_000)
        for node in platform.nodes:
            await next(duty for duty in node.duties if duty.name == "cleanup").sweep()
        rooms = [platform.blobs(i) for i in range(4)]
        assert not any(room.has(StorageArea.RESULTS, name) or room.has(StorageArea.INPUTS, name) for room in rooms)
        assert rooms[0].has(StorageArea.INPUTS, kept.id), "an offer that may still be posted keeps its input"
        answer = await platform.clients[1].get(f"/v1/tasks/{task}/result")
        assert (answer.status_code, answer.json()["code"]) == (503, Unavailable.code)
