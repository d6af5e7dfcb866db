"""A generating model as the work of a channel: which class answers, what a call needs, and what its output says."""

import asyncio
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from msgspec import structs

from edgora.client.account.sellers import advertisers, auditors_among
from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing
from edgora.client.account.working_rules import require_working_rules
from edgora.client.channels.forms import piece_spans
from edgora.client.channels.sizing import StatedLimits
from edgora.client.maps.sizing import Place, Sizer, Unit
from edgora.client.maps.work import Draft, Form, ProgramWork, TaskFailed, only
from edgora.client.network.steps import Flow
from edgora.client.programs.ladder import AttemptLimits
from edgora.client.programs.program import AnyPath, Program
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.ticket import Ticket
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import NoRuntime, NotFound, Refused, TooLarge, WireError
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.generation import (
    BAD_GRAMMAR,
    BEYOND_CONTEXT,
    FRAME_HEAD,
    MOST_BYTES_PER_TOKEN,
    ChatCall,
    Ending,
    GeneratingClass,
    LongChatCall,
    LongEnding,
    LongSpeechCall,
    Skill,
)
from edgora.wire.tasks.runtimes import PAGE
from edgora.wire.units import ceil_div

OnCost = Callable[[bytes, int], object]

_TEMPLATE_TOKENS = 64
_BYTES_PER_TOKEN = 2
"""The client has no tokenizer. A prompt with more tokens is turned back before the model begins, and gets more fuel."""


class ContextExceeded(TooLarge):
    """The messages do not fit the model's context. By this code and status, OpenAI's clients know to shorten them."""

    code = "context_length_exceeded"
    status = 400


class Generated(NamedTuple):
    text: str
    ending: LongEnding
    server: int
    task: bytes


@dataclass(slots=True)
class Exchange:
    """A channel yields only the pieces of an answer, so its end is left here."""

    call: ChatCall | LongSpeechCall
    on_cost: OnCost | None
    answer: Generated | None = None
    cost: int = 0


def generating_models(session: Session) -> Flow[list[GeneratingClass]]:
    """Return the consortium's models for chat and speech, the largest first. Each has a `name`, a `skill` and a `tariff`."""
    return _listed_models(session, max_age_ms=0)


def _listed_models(session: Session, max_age_ms: int) -> Flow[list[GeneratingClass]]:
    listing = yield from get_listing(session, max_age_ms)
    validators = session.known()[0].validators
    # The list of runtimes is one node's word. The validators' terms are certified.
    vouching = auditors_among(advertisers(listing.servers), validators)
    found = [
        model
        for runtime in listing.info.runtimes
        if (model := GeneratingClass.parse(runtime.name, runtime.engine))
        and sum(seller.terms.engine(model.runtime) == model.engine for seller in vouching) > max_faulty(len(validators))
    ]
    return sorted(found, key=lambda model: (-model.tariff.prompt, model.runtime))


def choose_model(session: Session, skill: Skill, name: str) -> Flow[GeneratingClass]:
    """Raises NoRuntime or NotFound."""
    yield from require_working_rules(session)
    for max_age_ms in (CACHE_TTL_MS, 0):  # servers may have loaded it since
        able = [model for model in (yield from _listed_models(session, max_age_ms)) if model.skill == skill]
        for model in able:
            if name in {skill, model.name, model.name.rpartition("/")[2]}:
                return model
    if not able:
        fix = f"start a platform with `make chat`, or ask its operators to run `edgora model install {skill}`"
        raise NoRuntime(f"too few servers have a model to {skill} with", field="model", fix=fix)
    fix = f"name {' or '.join([skill, *(model.name for model in able)])}"
    raise NotFound(f"the servers have no model {name[:80]!r} to {skill} with", field="model", fix=fix)


class _ClassProgram(Program):
    """It has the user's limits, for the plan."""

    def _runtime_for(self, _module: AnyPath | bytes, named: str | None) -> str:
        return str(named)


class GenerationWork(ProgramWork):
    form: Form = "model"
    reads_files = False
    may_repeat = is_generator = True

    def __init__(self, model: GeneratingClass, limits: Mapping[str, Any], key: Hashable | None) -> None:
        self.model, self.key = model, key
        """Requests with this key may use its channel. With None, no further one may."""
        self.users = 0
        self._reads_tools = False
        """Until the model has read optional tools once, nothing is reserved for them. Some clients always send many."""
        self.name, self.fingerprint = model.name, model.runtime
        self._program = _ClassProgram(b"", name=model.name, runtime=model.runtime, **limits)

    def open(self, session: Session, _first: Any, /) -> Flow[None]:
        yield from self.make_plan(session, self._program)

    def new_sizer(self) -> Sizer:
        return StatedLimits(self.plan.ladder)

    def units(self, index: int, item: Exchange) -> Iterator[Unit]:
        tariff, size, top = self.model.tariff, len(encode(item.call)), self.plan.ladder.top
        read, most, read_bytes, grammar_fuel = 0, tariff.context, size, 0
        if isinstance(item.call, LongSpeechCall) and item.call.prompt:
            most += min(len(item.call.prompt.encode()) + 2, tariff.context)
        if isinstance(item.call, LongChatCall):
            grammar_fuel = item.call.grammar_fuel
            read_bytes -= len(item.call.schema)
            read_bytes -= 0 if item.call.requires_tool or self._reads_tools else len(encode(item.call.tools))
        if isinstance(item.call, ChatCall):
            if size > MOST_BYTES_PER_TOKEN * tariff.context:
                detail = f"the messages have {size:,} bytes, and {self.name} takes {tariff.context:,} tokens"
                raise ContextExceeded(detail, field="messages", fix="shorten them")
            most = min(item.call.max_tokens, tariff.context)
            read = min(_TEMPLATE_TOKENS + read_bytes // _BYTES_PER_TOKEN, tariff.context - most)
            if tariff.fuel(0, most) > top.fuel:
                detail = f"{most:,} tokens take {tariff.fuel(0, most):,} fuel, and a task gets {top.fuel:,}"
                raise TooLarge(
                    detail,
                    field="max_tokens",
                    fix="lower max_tokens" + ", or allow more seconds" * bool(self._program.run_ms),
                )
        pages = ceil_div(tariff.memory_bytes(read + most), PAGE)
        limits = AttemptLimits(
            grammar_fuel + tariff.fuel(read, most), pages, (MOST_BYTES_PER_TOKEN + FRAME_HEAD) * most
        )
        yield Unit(Place(index), item, size, b"", None, limits=limits)

    def draft(self, units: Sequence[Unit], rung: AttemptLimits, _run: str) -> Draft:
        plaintext = encode(units[0].payload.call)
        return Draft(lambda uploaded: replace(self.order(self._program, rung, uploaded), plaintext=plaintext))

    def outcomes(self, units: Sequence[Unit], ticket: Ticket, delivery: Delivery) -> Sequence[Generated]:
        exchange: Exchange = units[0].payload
        self.checked(self._program, ticket, delivery)
        if delivery.code is not ResultCode.OK:
            cause = delivery.log.stderr.decode(errors="replace") if delivery.log else ""
            raise TaskFailed(_refusal(exchange.call, cause or f"{self.name} ended with {delivery.code.name}"))
        output = delivery.output
        spans = list(piece_spans(output, 0))
        text = "".join(output[start:end].decode(errors="replace") for start, end in spans)
        ending = _ending(exchange.call, output[(spans[-1][1] if spans else 0) + FRAME_HEAD :])
        if isinstance(exchange.call, LongChatCall) and exchange.call.tools and not exchange.call.requires_tool:
            self._reads_tools = not ending.ignores_tools
        exchange.answer = Generated(text, ending, delivery.executor, delivery.task)
        return [exchange.answer]

    def note_cost(self, unit: Unit, task: bytes, wei: int) -> None:
        exchange: Exchange = unit.payload
        exchange.cost += wei
        if exchange.on_cost is not None:  # apart, so that an error of the caller's does not end the channel
            asyncio.get_running_loop().call_soon(exchange.on_cost, task, wei)

    def value(self, outcomes: Sequence[Generated | Exception]) -> Generated:
        return only(outcomes)


def _ending(call: ChatCall | LongSpeechCall, encoded: bytes) -> LongEnding:
    """Raises WireError."""
    if not isinstance(call, LongChatCall | LongSpeechCall):
        return LongEnding(**structs.asdict(decode(encoded, Ending)))
    ending = decode(encoded, LongEnding)
    if isinstance(call, LongSpeechCall) and ending.hearing is None:
        raise WireError("the server's answer lacks the times of its phrases", field="result")
    offered = {tool.name for tool in call.tools} if isinstance(call, LongChatCall) else set()
    for name in {one.name for one in ending.tool_calls} - offered:
        raise WireError(f"the server's answer calls {name!r:.60}, which is none of the tools", field="result")
    return ending


def _refusal(call: ChatCall | LongSpeechCall, cause: str) -> Refused:
    if cause.startswith(BEYOND_CONTEXT):
        return ContextExceeded(cause, field="messages", fix="shorten them")
    for field in "schema", "tools":
        if cause.startswith(BAD_GRAMMAR.format(field)):
            return Refused(cause, field=field, fix="leave that part out, and check it in the answer")
    return Refused(cause, field="messages" if isinstance(call, ChatCall) else "language")
