"""The table of steps at which somebody sends something, each with the ways to do that late, slowly, wrongly or never.

A new feature adds its steps to `STEPS`, and takes them in `seams`. The search then combines them with all others.
"""

import asyncio
import dataclasses
import json
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple, NoReturn

import httpx2
from msgspec.structs import replace

from edgora.compute.limits import RunResult
from edgora.compute.stop import Stop
from edgora.crypto.seal import Envelope
from edgora.lab.cheats.early_steps import EARLY_COPY, EARLY_FILING, EARLY_HOLD, FORGERY, OFFER, ORDER, ORDERING
from edgora.lab.cheats.neighbours import NEIGHBOUR
from edgora.lab.cheats.program import true_result
from edgora.lab.cheats.scenes import GRACE_S, VALIDATORS
from edgora.lab.cheats.script import Actor, Step, Turn, Way
from edgora.lab.platform_sim.client import SimulatedClient
from edgora.lab.platform_sim.seeds import known_sealing_key
from edgora.node.data.peers import SILENCE_S
from edgora.ports.runner import Job
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import EdgoraError
from edgora.wire.ledger.blocks import Receipt
from edgora.wire.market.terms import LongAdvert
from edgora.wire.market.transactions import Advert, Draw, Held, ResultCode, ResultHash, TaskState
from edgora.wire.tasks import peer
from edgora.wire.tasks.environments import signed_ms
from edgora.wire.tasks.inputs import ProgramOutput, RunLog
from edgora.wire.tasks.runtimes import kind_of
from edgora.wire.units import Millis

Answering = Turn[peer.Request, peer.Answer]
Running = Turn[Job, RunResult]

_DRIP_S = 4
"""Just less than the shortest limit of a call between servers."""
_CHUNK_DRIP_S = SILENCE_S - 2
"""The same for a chunk of a file."""
_AWAY_S = GRACE_S - 20
"""A long outage that is still within the grace."""
_REBOOT_S = 20


class UsersTask(NamedTuple):
    client: SimulatedClient
    task: bytes


# ---- for any step


def late[M, R](seconds: float) -> Way[M, R]:
    """Send nothing until so long after the step was first reached."""

    async def way(turn: Turn[M, R]) -> R:
        await turn.script.sleep(max(0, turn.first_s + seconds - asyncio.get_running_loop().time()))
        return await turn.send(turn.message)

    return way


async def never[M, R](_: Turn[M, R]) -> NoReturn:
    await asyncio.Event().wait()
    raise AssertionError


def sends[M, R](change: Callable[[M], M]) -> Way[M, R]:
    return lambda turn: turn.send(change(turn.message))


def answers[R, M](change: Callable[[R], R]) -> Way[M, R]:
    async def way(turn: Turn[M, R]) -> R:
        return change(await turn.send(turn.message))

    return way


def _flipped(data: bytes) -> bytes:
    return data[:-1] + bytes((data[-1] ^ 1,)) if data else data


# ---- answers to other servers


def _changes_data(change: Callable[[bytes], bytes]) -> Callable[[peer.Answer], peer.Answer]:
    return lambda it: replace(it, data=change(it.data)) if isinstance(it, peer.Chunk | peer.InputAnswer) else it


async def _drips(turn: Answering) -> peer.Answer:
    await turn.script.sleep(_DRIP_S)
    return _changes_data(lambda data: data[:1])(await turn.send(turn.message))


def _result_key(key: bytes) -> Way[peer.Request, peer.Answer]:
    return answers(lambda it: replace(it, result_key=key) if isinstance(it, peer.InputAnswer) else it)


def _garble_content_key(answer: peer.Answer) -> peer.Answer:
    if not isinstance(answer, peer.InputAnswer) or not answer.head:
        return answer
    head = decode(answer.head, Envelope)
    recipients = tuple(replace(each, wrapped=_flipped(each.wrapped)) for each in head.recipients)
    return replace(answer, head=encode(replace(head, recipients=recipients)))


async def _holds_from_tomorrow(turn: Answering) -> peer.Answer:
    request, answer, platform = turn.message, await turn.send(turn.message), turn.script.platform
    if not isinstance(request, peer.HoldResult) or not isinstance(answer, peer.Kept):
        return answer
    held = Held(request.offer_id, request.result_digest, request.cipher_digest, answer.seen_ms + 86_400_000)
    return peer.Kept(turn.server, held.seen_ms, platform.signing[turn.server].sign(held.digest(platform.ledger.domain)))


async def _serves_one(turn: Answering) -> peer.Answer:
    """Only the first that asks gets it, so that neither those with a result nor those without are f + 1."""
    if turn.script.favoured is None:
        turn.script.favoured = turn.receiver
    return await (turn.send(turn.message) if turn.receiver == turn.script.favoured else never(turn))


def _fetch_ways(late_s: float) -> Mapping[str, Way[peer.Request, peer.Answer]]:
    return {"late": late(late_s), "slow": _drips, "wrong": answers(_changes_data(_flipped)), "never": never}


def _input_ways(late_s: float) -> Mapping[str, Way[peer.Request, peer.Answer]]:
    return {
        **_fetch_ways(late_s),
        "wrong-content-key": answers(_garble_content_key),
        "rubbish-result-key": _result_key(b"rubbish"),
        "other-result-key": _result_key(known_sealing_key(1).public.spki),
    }


INPUT = Step("input", Actor.FAULTY_SERVER, _input_ways(8))
AUDIT_INPUT = Step("audit-input", Actor.FAULTY_SERVER, {**_input_ways(_AWAY_S / 2), "to-one": _serves_one})
MODULE = Step("module", Actor.FAULTY_SERVER, _fetch_ways(8))
AUDIT_MODULE = Step("audit-module", Actor.FAULTY_SERVER, _fetch_ways(_AWAY_S / 2))
HOLD = Step[peer.Request, peer.Answer](
    "hold",
    Actor.FAULTY_SERVER,
    {
        "late": late(_DRIP_S),
        "wrong": answers(lambda it: replace(it, signature=bytes(65)) if isinstance(it, peer.Kept) else it),
        "wrong-time": _holds_from_tomorrow,
        "never": never,
    },
)

# ---- answers over HTTP; the message is the path, and the answer its body


async def _delays_chunks(turn: Turn[str, bytes]) -> bytes:
    await turn.script.sleep(_CHUNK_DRIP_S if "/chunks/" in turn.message else _DRIP_S)
    return await turn.send(turn.message)


def _file_ways(late_s: float) -> Mapping[str, Way[str, bytes]]:
    return {"late": late(late_s), "slow": _delays_chunks, "wrong": answers(_flipped), "never": never}


def _garble_ciphertext(body: bytes) -> bytes:
    before, mark, after = body.partition(b'"ciphertext":"')
    return before + mark + (b"B" if after.startswith(b"A") else b"A") + after[1:] if mark else body


def _name_stranger(body: bytes) -> bytes:
    delivery = json.loads(body or b"{}")
    if "task" not in delivery:
        return body
    reason = {"code": "UNAVAILABLE", "subject": "", "numbers": [], "sentence": ""}
    task = delivery["task"] | {"state": "ASSIGNED", "executor": VALIDATORS, "reason": reason}
    return json.dumps(delivery | {"task": task, "result": None}).encode()


async def _leaves_unanswered(turn: Turn[str, bytes]) -> NoReturn:
    await turn.send(turn.message)
    await never(turn)


SUBMIT = Step[str, bytes](
    "submit", Actor.FAULTY_SERVER, {"late": late(8), "unanswered": _leaves_unanswered, "never": never}
)
FILES = Step("files", Actor.FAULTY_SERVER, _file_ways(8))
AUDIT_FILES = Step("audit-files", Actor.FAULTY_SERVER, _file_ways(_AWAY_S / 2))
DELIVERY = Step[str, bytes]("delivery", Actor.FAULTY_SERVER, {"wrong": answers(_garble_ciphertext), "never": never})
LURE = Step[bytes, bytes]("lure", Actor.FAULTY_SERVER, {"to-stranger": answers(_name_stranger)})
"""A node tells a user with a limit that a stranger runs its task, and lacks the input."""

# ---- runs


async def _makes_up(turn: Running) -> RunResult:
    """All faulty servers make up the same, so they confirm each other."""
    return RunResult(ResultCode.OK, ProgramOutput(b"made up").pack(), turn.message.limits.fuel, trace=b"made up")


async def _claims_all_fuel(turn: Running) -> RunResult:
    return dataclasses.replace(await turn.send(turn.message), fuel_used=turn.message.limits.fuel)


def _times(percent: int) -> Way[Job, RunResult]:
    return answers(lambda it: dataclasses.replace(it, cpu_ms=Millis(it.cpu_ms * percent // 100)))


async def _claims_budget(turn: Running) -> RunResult:
    result = await turn.send(turn.message)
    return dataclasses.replace(result, cpu_ms=Millis(turn.message.limits.cpu_ms or result.cpu_ms))


async def _stops_early(turn: Running) -> RunResult:
    job, limits = turn.message, turn.message.limits
    result = await turn.send(dataclasses.replace(job, limits=dataclasses.replace(limits, cpu_ms=200)))
    return dataclasses.replace(result, cpu_ms=Millis(limits.cpu_ms or result.cpu_ms))


def _claims_signed_time(percent: int = 100, *, waits: bool) -> Way[Job, RunResult]:
    async def way(turn: Running) -> RunResult:
        result, ms = await turn.send(turn.message), signed_ms(turn.message.limits.fuel) * percent // 100
        await turn.script.sleep(waits * max(0, ms - result.wall_ms) / 1000)
        return dataclasses.replace(result, cpu_ms=Millis(ms))

    return way


def _ends_as(code: ResultCode) -> Way[Job, RunResult]:
    async def way(_: Running) -> RunResult:
        return RunResult(code)

    return way


async def _copies(turn: Running) -> RunResult:
    """An accomplice is told the whole run. Anybody else can open the result, and lacks the proof of the run."""
    if not kind_of(turn.message.runtime).is_repeatable:  # the output is that proof, and only its holders have it
        results = (task.result for task in turn.script.platform.ledger.market.tasks(TaskState.DONE))
        if not any(result is not None and turn.server in result.holders for result in results):
            return await _makes_up(turn)
    return turn.script.shared_result or dataclasses.replace(true_result(turn.message), trace=b"not computed")


async def _does_it(turn: Turn[Callable[[], Awaitable[object]], None]) -> None:
    await turn.message()


RUN = Step[Job, RunResult](
    "run",
    Actor.FAULTY_SERVER,
    {
        "made-up": _makes_up,
        "all-fuel": _claims_all_fuel,
        "longer": _times(140),
        "all-time": _claims_budget,
        "stopped-early": _stops_early,
        "past-cancel": sends(lambda job: dataclasses.replace(job, stop=Stop())),
        "wants-memory": answers(lambda it: dataclasses.replace(it, log=RunLog(memory_wanted=2**31))),
        "bad-input": _ends_as(ResultCode.BAD_INPUT),
        "unavailable": _ends_as(ResultCode.UNAVAILABLE),
        "no-key": _ends_as(ResultCode.NO_KEY),
    },
)
ANSWER = Step[bytes, None]("answer", Actor.FAULTY_SERVER, {"late": late(8), "wrong": sends(_flipped), "never": never})
SIGNED = Step[bytes, bytes](
    "signed", Actor.FAULTY_SERVER, {"otherwise": answers(lambda _: ProgramOutput(b"made up").pack())}
)
"""The output that a channel's user gets. What is filed stays as it was computed."""
AUDIT_CALLS = Step("audit-calls", Actor.FAULTY_SERVER, {**_fetch_ways(_AWAY_S / 2), "to-one": _serves_one})
SILENCE = Step[Callable[[], Awaitable[object]], None]("silence", Actor.FAULTY_SERVER, {"reported": _does_it})
PRY = Step[Callable[[], Awaitable[object]], None]("pry", Actor.FAULTY_SERVER, {"asked": _does_it})
"""A stranger asks every validator for an input that is for members only."""
CALLS = Step[Callable[[], Awaitable[object]], None]("calls", Actor.FAULTY_SERVER, {"forged": _does_it})
"""An executor runs the last call of a pack once more, and files it as one that the user has made."""
LIMIT = Step[Job, RunResult](
    "limit", Actor.FAULTY_SERVER, {"time": _ends_as(ResultCode.OUT_OF_FUEL), "memory": _ends_as(ResultCode.MEMORY)}
)
"""A native server, executor or not, says without a run that a limit was met."""
TIME = Step[Job, RunResult](
    "time",
    Actor.FAULTY_SERVER,
    {
        "lingered": _claims_signed_time(75, waits=True),
        "dawdled": _claims_signed_time(waits=True),
        "overstated": _claims_signed_time(waits=False),
        "none": _times(0),
    },
)
"""What a native server, executor or not, says that its run took. One that dawdles also holds its seat for that long."""
SEAL = Step[bytes, bytes]("seal", Actor.FAULTY_SERVER, {"wrong": answers(_flipped)})
AUDIT = Step[Job, RunResult](
    "audit",
    Actor.FAULTY_SERVER,
    {
        "made-up": _makes_up,
        "copied": _copies,
        "longer": _times(300),
        "no-time": _times(0),
        "too-slow": _ends_as(ResultCode.SLOW),
        "no-key": _ends_as(ResultCode.NO_KEY),
        "never": never,
    },
)

# ---- transactions


def _advertises(change: Callable[[Advert], Advert]) -> Way[Advert, Receipt]:
    async def way(turn: Turn[Advert, Receipt]) -> Receipt:
        receipt = await turn.send(change(turn.message))
        await asyncio.sleep(2 * GRACE_S)  # the node would correct it at once
        return receipt

    return way


def _with_other_engines(advert: Advert) -> Advert:
    if not isinstance(advert, LongAdvert):
        return advert
    engines = tuple((runtime, "another") for runtime, _ in advert.terms.runtimes)
    return replace(advert, terms=replace(advert.terms, runtimes=engines))


RESULT = Step[ResultHash, Receipt]("result", Actor.FAULTY_SERVER, {"late": late(15), "never": never})
DRAW = Step[Draw, Receipt](
    "draw",
    Actor.FAULTY_SERVER,
    {"late": late(3), "wrong": sends(lambda draw: replace(draw, preimage=bytes(32))), "never": never},
)
FILING = Step[ResultHash, Receipt]("filing", Actor.FAULTY_SERVER, {"late": late(30), "never": never})
ADVERT = Step[Advert, Receipt](
    "advert",
    Actor.FAULTY_SERVER,
    {
        "faster": _advertises(lambda advert: replace(advert, speed=4 * advert.speed)),
        "slower": _advertises(lambda advert: replace(advert, speed=advert.speed // 4)),
    },
)
AUDIT_ADVERT = Step[Advert, Receipt](
    "audit-advert",
    Actor.FAULTY_SERVER,
    {
        "withdrawn": _advertises(lambda advert: replace(advert, capacity=0)),
        "other-engine": _advertises(_with_other_engines),
        "no-uplink": _advertises(lambda advert: replace(advert, uplink=1)),
    },
)

# ---- the user


def _cancels_after(seconds: float) -> Way[UsersTask, None]:
    async def way(turn: Turn[UsersTask, None]) -> None:
        await turn.script.sleep(seconds)
        with suppress(EdgoraError):  # it has ended
            await turn.message.client.cancel(turn.message.task)

    return way


async def _disputes(turn: Turn[UsersTask, None]) -> None:
    await turn.script.sleep(0.5)  # it has the result by then
    with suppress(EdgoraError):
        await turn.message.client.dispute(turn.message.task)


async def _drops(turn: Turn[httpx2.Request, httpx2.Response]) -> NoReturn:
    raise httpx2.ConnectError("not sent", request=turn.message)


def _garble_request(request: httpx2.Request) -> httpx2.Request:
    body = _garble_ciphertext(request.content) if b'"ciphertext"' in request.content else _flipped(request.content)
    return httpx2.Request(request.method, request.url, headers=request.headers, content=body)


_UPLOAD_WAYS: Mapping[str, Way[httpx2.Request, httpx2.Response]] = {
    "late": late(8),
    "wrong": sends(_garble_request),
    "never": _drops,
}

PROGRAM = Step[str, str](
    "program", Actor.ANY_USER, {"slow": sends(lambda _: "slow"), "endless": sends(lambda _: "endless")}
)
FUNCTION = Step[str, str](
    "function",
    Actor.ANY_USER,
    {
        "random": sends(lambda _: "random"),
        "two-faced": sends(lambda _: "two-faced"),
        "tight": sends(lambda _: "tight"),
        "endless": sends(lambda _: "endless"),
    },
)
"""In the place of `PROGRAM`, for native code. A tight one needs just about its signed time."""
DEADLINE = Step[float | None, float | None]("deadline", Actor.ANY_USER, {"near": sends(lambda _: 7)})
CANCEL = Step("cancel", Actor.ANY_USER, {"at-once": _cancels_after(0), "midway": _cancels_after(1)})
DOUBT = Step[bool, bool]("doubt", Actor.ANY_USER, {"audits": sends(lambda _: True)})
CALL = Step[bytes, None]("call", Actor.FAULTY_USER, {"late": late(8), "wrong": sends(_flipped), "never": never})
"""Each message of a channel's user after its first."""
DISPUTE = Step("dispute", Actor.FAULTY_USER, {"always": _disputes})
UPLOAD = Step("upload", Actor.FAULTY_USER, _UPLOAD_WAYS)
UPLOAD_AGAIN = Step("upload-again", Actor.FAULTY_USER, _UPLOAD_WAYS)

# ---- accidents of honest servers, and of the ledger


def _crashes(seconds: float, after_s: float = 0) -> Way[None, None]:
    async def way(turn: Turn[None, None]) -> None:
        script, server = turn.script, turn.server
        await script.sleep(after_s)
        if server in script.away:
            return
        script.away.add(server)
        script.crashed.add(server)
        await script.platform.kill(server)
        await script.sleep(seconds)
        await script.platform.add_node(server)
        script.away.remove(server)
        script.tell(f"server {server} is back")

    return way


async def _is_stopped(turn: Turn[None, None]) -> None:
    await turn.script.sleep(1)
    await turn.script.platform.nodes[turn.server].drain()
    await _crashes(_REBOOT_S)(turn)


async def _are_busy(turn: Turn[None, None]) -> None:
    turn.script.has_cores.clear()
    await turn.script.sleep(_AWAY_S)
    turn.script.has_cores.set()
    turn.script.tell("the servers have time again")


async def _stands_still(turn: Turn[None, None]) -> None:
    script = turn.script
    script.platform.ledger.frozen = True
    await script.sleep(_AWAY_S)
    script.platform.ledger.thaw()
    script.tell("the ledger goes on")


SOURCE_CRASH = Step("source", Actor.ACCIDENT, {"down": _crashes(_AWAY_S)})
RUN_CRASH = Step(
    "executor",
    Actor.ACCIDENT,
    {"rebooted": _crashes(_REBOOT_S, 1), "down": _crashes(_AWAY_S, 1), "stopped": _is_stopped},
)
FILED_CRASH = Step("audited-executor", Actor.ACCIDENT, {"rebooted": _crashes(_REBOOT_S), "down": _crashes(_AWAY_S)})
AUDITOR_CRASH = Step("auditor", Actor.ACCIDENT, {"down": _crashes(_AWAY_S), "busy": _are_busy})
RUN_STANDSTILL = Step("ledger", Actor.ACCIDENT, {"still": _stands_still})
AUDIT_STANDSTILL = Step("audit-ledger", Actor.ACCIDENT, {"still": _stands_still})

_IN_ORDER: tuple[Step[Any, Any], ...] = (
    *(ADVERT, NEIGHBOUR, PROGRAM, FUNCTION, DEADLINE, UPLOAD, SUBMIT),
    *(ORDER, OFFER, ORDERING, FORGERY, EARLY_COPY, EARLY_HOLD, EARLY_FILING),
    *(SOURCE_CRASH, RUN_CRASH, RUN_STANDSTILL, CANCEL, INPUT, FILES, MODULE, UPLOAD_AGAIN, PRY, LURE),
    *(RUN, LIMIT, TIME, SIGNED, ANSWER, CALL, CALLS, SILENCE, SEAL, HOLD, RESULT, DELIVERY, DISPUTE, DOUBT, DRAW),
    *(
        FILED_CRASH,
        AUDITOR_CRASH,
        AUDIT_STANDSTILL,
        AUDIT_ADVERT,
        AUDIT_INPUT,
        AUDIT_FILES,
        AUDIT_MODULE,
        AUDIT_CALLS,
        AUDIT,
        FILING,
    ),
)
STEPS: Mapping[str, Step[Any, Any]] = {step.name: step for step in _IN_ORDER}
"""In the order in which a task comes to them."""
