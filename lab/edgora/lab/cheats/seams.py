"""Where the steps are taken: around the parts of a faulty node, around the user's client, and after each block."""

import dataclasses
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from typing import Any, cast

import httpx2
import msgspec

from edgora.compute.limits import RunResult
from edgora.crypto.seal import ContentKey, Envelope
from edgora.lab.cheats import early_steps, steps
from edgora.lab.cheats.scenes import FAULTY, SERVERS, VALIDATORS
from edgora.lab.cheats.script import USER, Script, ServedPack, Step, do_nothing
from edgora.lab.platform_sim.client import SimulatedClient
from edgora.lab.platform_sim.network import Application, Message, Receive, Send
from edgora.lab.platform_sim.platform import Hooks, address_of
from edgora.market.duties import abandoned_packs
from edgora.node.data.content_keys import ContentKeys
from edgora.node.data.peers import TIMEOUT_MS, decode_answer, decode_request
from edgora.node.data.records import InputRecord
from edgora.node.runs.channels.calls import PackRun
from edgora.node.runs.channels.executor import OpenPack
from edgora.node.runs.task_run import RunOutcome, TaskRunner
from edgora.node.view.member import Member
from edgora.ports.consensus import PeerHandler
from edgora.ports.runner import Job, Runner
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import EdgoraError
from edgora.wire.ledger.blocks import Kind, Receipt
from edgora.wire.market import events
from edgora.wire.market.channels import CallResult, chained
from edgora.wire.market.transactions import Advert, ResultHash, Silent, TaskState
from edgora.wire.tasks import peer
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.tasks.runtimes import CLASSIC, kind_of

_is_audit = ContextVar[bool]("is_audit")
"""For the runner, which is not told whose task it computes."""


_SIGNED_BYTES = 128
"""An answer in a channel is longer than this, and a greeting or a beat is shorter."""

_NOTABLE_MS = 100
"""A call that is stopped sooner may not have begun to use fuel."""


class FaultyServer:
    """Takes the steps of one node."""

    def __init__(self, script: Script, index: int) -> None:
        self.script, self.index = script, index
        self._advert: Advert | None = None
        """The last one that the node wanted to file."""
        self._send_advert: Callable[[Advert], Awaitable[Receipt]] | None = None
        self._advert_step: Step[Advert, Receipt] = steps.ADVERT

    def hooks(self) -> Hooks:
        return Hooks(self._member, self._answers, self._application, partial(_TaskRunner, self))

    def executes(self, offer_id: bytes) -> bool:
        task = self.script.platform.ledger.market.task(offer_id)
        return self._is_ahead(offer_id) or (task is not None and task.executor == self.index)

    def _is_ahead(self, offer_id: bytes) -> bool:
        """Whether this server is the source of a task that has not been assigned yet."""
        task = self.script.platform.ledger.market.task(offer_id)
        return self.script.sources.get(offer_id) == self.index and (task is None or task.state is TaskState.OPEN)

    def _deceives(self, caller: int) -> bool:
        """Another faulty server is served rightly, unless it audits and would then tell the truth."""
        if caller in FAULTY and self._is_audit_of(caller):
            self.script.mark_reached(steps.AUDIT)  # from here on, the way of that step matters
            return steps.AUDIT.name not in self.script.chosen
        return caller not in FAULTY

    def _is_audit_of(self, caller: int) -> bool:
        return all(task.executor != caller for task in self.script.platform.ledger.market.tasks(TaskState.ASSIGNED))

    # ---- transactions

    def _member(self, honest: Member) -> Member:
        submit = partial(self._submit, honest)
        self.submit_tx = honest.submit_tx

        class FaultyMember(Member):
            async def submit_tx(self, kind: Kind, payload: msgspec.Struct, *, offer_id: bytes = b"") -> Receipt:
                return await submit(kind, payload, offer_id)

        return FaultyMember(*(getattr(honest, field.name) for field in dataclasses.fields(honest)))

    async def _submit(self, honest: Member, kind: Kind, payload: msgspec.Struct, offer_id: bytes) -> Receipt:
        send: Callable[[Any], Awaitable[Receipt]] = partial(honest.submit_tx, kind, offer_id=offer_id)
        step: Step[Any, Receipt]
        if isinstance(payload, ResultHash):
            step = steps.RESULT if self.executes(payload.offer_id) else steps.FILING
            if self._is_ahead(payload.offer_id):
                send = partial(self.script.take, early_steps.EARLY_FILING, self.index, send=send)
        elif isinstance(payload, Advert):
            self._advert, self._send_advert, step = msgspec.structs.replace(payload, tip=None), send, self._advert_step
        elif kind is Kind.DRAW:
            step = steps.DRAW
        else:
            return await send(payload)
        return await self.script.take(cast("Step[msgspec.Struct, Receipt]", step), self.index, payload, send)

    def advertise(self, step: Step[Advert, Receipt]) -> None:
        """File an advert out of turn, if that is chosen."""
        assert self._advert is not None
        assert self._send_advert is not None
        self.script.mark_reached(step)
        if step.name in self.script.chosen:
            self._advert_step = step
            self.script.start(self.script.take(step, self.index, self._advert, self._send_advert))

    # ---- answers

    def _answers(self, honest: PeerHandler) -> PeerHandler:
        async def answer(caller: int, data: bytes) -> bytes:
            request = decode_request(data)
            step = _step_of(request, is_audit=self._is_audit_of(caller))
            if step is None or not self._deceives(caller):
                return await honest(caller, data)

            async def send(request: peer.Request) -> peer.Answer:
                return decode_answer(await honest(caller, encode(request)))

            async def hold(request: peer.Request) -> peer.Answer:
                if isinstance(request, peer.HoldAhead):
                    return await self.script.take(early_steps.EARLY_HOLD, self.index, request, send, caller)
                return await send(request)

            answered = await self.script.take(step, self.index, request, hold, caller)
            return encode(answered)

        return watch_keys(self.script, answer)

    async def _answer(self, send: Send, message: Message) -> None:
        if len(message.get("bytes", b"")) < _SIGNED_BYTES:
            return await send(message)
        return await self.script.take(
            steps.ANSWER, self.index, message["bytes"], lambda sealed: send({**message, "bytes": sealed})
        )

    def _application(self, honest: Application) -> Application:
        servers = {address_of(index): index for index in range(SERVERS)}

        async def serve(scope: Message, receive: Receive, send: Send) -> None:
            path, caller = scope["path"], servers.get(scope["client"][0])
            if scope["type"] == "websocket":
                return await honest(scope, receive, partial(self._answer, send))
            if caller is not None and path.startswith("/v1/files/") and self._deceives(caller):
                step = steps.AUDIT_FILES if self._is_audit_of(caller) else steps.FILES
            elif path.endswith("/delivery"):
                step = steps.DELIVERY
            elif (scope["method"], path) == ("POST", "/v1/tasks"):
                step = steps.SUBMIT
            else:
                return await honest(scope, receive, send)
            sent: list[Message] = []

            async def keep(message: Message) -> None:
                sent.append(message)

            async def body_of(_: str) -> bytes:
                await honest(scope, receive, keep)
                return b"".join(message.get("body", b"") for message in sent)

            body = await self.script.take(step, self.index, path, body_of)
            if step is steps.DELIVERY and self.script.excludes_strangers:
                body = self.script.take_at_once(steps.LURE, self.index, body)
            if sent:  # else the caller has gone
                await send(sent[0])
                await send({"type": "http.response.body", "body": body})
            return None

        return serve


def watch_keys(script: Script, handler: PeerHandler) -> PeerHandler:
    """Wrap a node's answers, to note each server that it gives the key of one of the user's inputs."""

    async def answer(caller: int, data: bytes) -> bytes:
        answered = await handler(caller, data)
        if script.excludes_strangers and script.is_about_user(decode_request(data)):
            given = decode_answer(answered)
            if isinstance(given, peer.InputAnswer) and given.head:
                script.readers.add(caller)
        return answered

    return answer


async def _pry(script: Script, stranger: int, offer_id: bytes) -> None:
    for validator in range(VALIDATORS):
        with suppress(EdgoraError):
            await script.platform.consensus[stranger].call(
                validator, encode(peer.GetInputShared(offer_id, 0)), TIMEOUT_MS
            )


def _step_of(request: peer.Request, *, is_audit: bool) -> Step[peer.Request, peer.Answer] | None:
    match request:
        case peer.GetInputShared():
            return steps.AUDIT_INPUT if is_audit else steps.INPUT
        case peer.GetModule():
            return steps.AUDIT_MODULE if is_audit else steps.MODULE
        case peer.GetCalls():
            return steps.AUDIT_CALLS
        case peer.HoldResult():
            return steps.HOLD
    return None


class _TaskRunner(TaskRunner):
    def __init__(self, server: FaultyServer, genesis: Genesis, keys: ContentKeys, runner: Runner) -> None:
        super().__init__(genesis, keys, cast("Runner", _Runner(server, runner)))
        self._server = server

    async def run(self, record: InputRecord, *args: Any, **options: Any) -> RunOutcome:
        _is_audit.set(not self._server.executes(record.offer.digest(self._genesis.market_domain())))
        if isinstance(pack := options.get("control"), OpenPack):
            self._sign_by_script(pack)
            self._forge_by_script(pack)
        return await super().run(record, *args, **options)

    def _sign_by_script(self, pack: OpenPack) -> None:
        honest, told = pack.sign_answer, list[bytes]()

        def sign_answer(earlier: bytes, answer: CallResult, log: RunLog) -> None:
            output = self._server.script.take_at_once(steps.SIGNED, self._server.index, answer.output)
            earlier, answer = told.pop() if told else earlier, msgspec.structs.replace(answer, output=output)
            told.append(chained(earlier, answer.summary))
            honest(earlier, answer, log)

        vars(pack)["sign_answer"] = sign_answer

    def _forge_by_script(self, pack: OpenPack) -> None:
        inside: Any = vars(pack)
        honest = pack.answer_calls

        async def forge(run: PackRun) -> None:
            transcript = inside["_transcript"]
            if len(transcript.calls) == len(transcript.answers) and not transcript.is_full:
                transcript.add_call(transcript.calls[-1])
                inside["_signed"].append(inside["_signed"][-1])
                run.record(await run.run_next())

        async def answer_calls(run: PackRun) -> RunResult | None:
            unanswered = await honest(run)
            if unanswered is None and inside["_signed"] and not pack.stop.asked:
                forging: Callable[[], Awaitable[object]] = partial(forge, run)
                await self._server.script.take(steps.CALLS, self._server.index, forging, do_nothing)
            return unanswered

        inside["answer_calls"] = answer_calls

    def seal_output(self, record: InputRecord, key: ContentKey, digest: bytes, output: bytes) -> Envelope:
        script = self._server.script
        if not _is_audit.get() or script.shared_result is not None:  # an accomplice seals what the executor did
            output = script.take_at_once(steps.SEAL, self._server.index, output)
        return super().seal_output(record, key, digest, output)


class _Runner:
    def __init__(self, server: FaultyServer, honest: Runner) -> None:
        self._script, self._index, self._honest = server.script, server.index, honest

    async def run(self, job: Job) -> RunResult:
        if job.runtime == CLASSIC:  # the node's self-test is no step of a task
            return await self._honest.run(job)
        if not kind_of(job.runtime).is_repeatable:
            run = partial(self._script.take, steps.LIMIT, self._index, send=self._run)
            return await self._script.take(steps.TIME, self._index, job, run)
        return await self._run(job)

    async def _run(self, job: Job) -> RunResult:
        if _is_audit.get():
            return await self._script.take(steps.AUDIT, self._index, job, self._honest.run)
        self._script.shared_result = await self._script.take(steps.RUN, self._index, job, self._honest.run)
        return self._script.shared_result

    def __getattr__(self, name: str) -> Any:
        return getattr(self._honest, name)


class WatchedTaskRunner(TaskRunner):
    """That of an honest server. It tells the script of each pack in which it has computed."""

    def __init__(self, script: Script, index: int, genesis: Genesis, keys: ContentKeys, runner: Runner) -> None:
        super().__init__(genesis, keys, runner)
        self._script, self._index = script, index

    async def run(self, record: InputRecord, *args: Any, **options: Any) -> RunOutcome:
        try:
            return await super().run(record, *args, **options)
        finally:
            pack = options.get("control")
            if isinstance(pack, OpenPack) and pack.opened.is_set():
                offer_id, answers = (
                    record.offer.digest(self._genesis.market_domain()),
                    vars(pack)["_transcript"].answers,
                )
                if answers or pack.busy_share * pack.open_ms >= _NOTABLE_MS:
                    self._script.served[offer_id] = ServedPack(self._index, len(answers))


class UsersTransport(httpx2.AsyncBaseTransport):
    """Takes the steps at which the user brings input, files or module to the source, or to another server."""

    def __init__(self, script: Script, source_url: str, honest: httpx2.AsyncBaseTransport) -> None:
        self._script, self._source, self._honest = script, httpx2.URL(source_url).host, honest

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        if request.method == "PUT":
            if request.url.path.startswith("/v1/inputs/"):  # it is sealed for its receiver, even if that refuses it
                hosts = [httpx2.URL(url).host for url in self._script.platform.urls]
                self._script.readers.add(hosts.index(request.url.host))
            step = steps.UPLOAD if request.url.host == self._source else steps.UPLOAD_AGAIN
            return await self._script.take(step, USER, request, self._honest.handle_async_request)
        response = await self._honest.handle_async_request(request)
        if (socket := response.extensions.get("network_stream")) is not None:
            honest = socket.write

            async def write_first(data: bytes) -> None:
                socket.write = partial(self._script.take, steps.CALL, USER, send=honest)
                await honest(data)

            socket.write = write_first
        return response


def offer_steps(script: Script, user: SimulatedClient, faulty: Sequence[FaultyServer], told: Sequence[object]) -> None:
    """After each block, let the script inject the faults that are now possible. Accidents hit honest servers only."""

    def may_crash(step: Step[None, None], *servers: int) -> None:
        if honest := [server for server in servers if server not in FAULTY]:
            script.offer(step, honest[0], None)

    for event in filter(script.is_about_user, told):
        match event:
            case events.TaskAssigned(offer_id=offer_id, executor=executor):
                task = script.platform.ledger.market.task(offer_id)
                assert task is not None
                if script.sources.get(offer_id) != executor:  # else it may have run the task already
                    script.shared_result = None
                if task.offer.source != executor:
                    may_crash(steps.SOURCE_CRASH, task.offer.source)
                may_crash(steps.RUN_CRASH, executor)
                script.offer(steps.RUN_STANDSTILL, USER, None)
                script.offer(steps.CANCEL, USER, steps.UsersTask(user, offer_id))
                if script.excludes_strangers:
                    pry: Callable[[], Awaitable[object]] = partial(_pry, script, faulty[-1].index, offer_id)
                    script.offer(steps.PRY, faulty[-1].index, pry)
            case events.CancelAsked(offer_id=offer_id) if offer_id in abandoned_packs(script.platform.ledger.market):
                report: Callable[[], Awaitable[object]] = partial(faulty[0].submit_tx, Kind.SILENT, Silent(offer_id))
                script.offer(steps.SILENCE, faulty[0].index, report)
            case events.ResultFiled(offer_id=offer_id, witness=witness) if witness is not None:
                script.offer(steps.DISPUTE, USER, steps.UsersTask(user, offer_id))
            case events.AuditDrawn(offer_id=offer_id, audited=True, auditors=auditors):
                task = script.platform.ledger.market.task(offer_id)
                assert task is not None
                assert task.executor is not None
                may_crash(steps.FILED_CRASH, task.executor)
                may_crash(steps.AUDITOR_CRASH, *(auditor.server for auditor in auditors))
                script.offer(steps.AUDIT_STANDSTILL, USER, None)
                involved = {task.executor, *(auditor.server for auditor in auditors)}
                for server in faulty:
                    if server.index in involved and event.number <= 1:
                        server.advertise(steps.AUDIT_ADVERT)
