"""The SDK's operations that take limits or are more than one flow, each written once for both clients.

They are coroutines that await only the abstract methods. The blocking client's block instead of waiting, so it runs an
operation in the caller's thread, without an event loop (`methods.to_its_end`).
"""

import os
from abc import ABC, abstractmethod
from collections.abc import AsyncIterable, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any, BinaryIO, ClassVar, Literal, cast

from edgora.client.account import quoting
from edgora.client.account.orders import Order, Quote
from edgora.client.account.readers import MEMBERS
from edgora.client.account.session import Session
from edgora.client.channels.dispatch import Dispatcher
from edgora.client.channels.packs import ClientAccess
from edgora.client.deadlines import Deadline
from edgora.client.files.transfer import in_thread
from edgora.client.functions.calls import Batch, Outcome, Seeds, fixes_for, runtime_for, single_call
from edgora.client.functions.late_imports import note_not_repeated
from edgora.client.generation.operations import Generation
from edgora.client.generation.requests import MAX_TOKENS, TEMPERATURE, Messages, chat_request, speech_request
from edgora.client.generation.results import ChatReply, ChatStream, Segment, Transcription
from edgora.client.generation.tools import ToolChoice, Tools
from edgora.client.generation.work import OnCost
from edgora.client.kinds_of_work import takes
from edgora.client.limits import CHOICES, LIMITS, Limits
from edgora.client.maps import kernels
from edgora.client.maps.arguments import (
    Mappable,
    ProofPath,
    ShowsProgress,
    budget_within,
    kernel_driver,
    kernel_within,
    map_driver,
    work_of,
)
from edgora.client.maps.calls import FunctionWork, function_work
from edgora.client.maps.driver import Driver
from edgora.client.maps.kernels import KernelInput, KernelResult, KernelWork
from edgora.client.maps.progress import MapProgress
from edgora.client.maps.single import RunDriver
from edgora.client.maps.work import Computation
from edgora.client.methods import documented_by
from edgora.client.models import require_libraries
from edgora.client.models.results import Box, Found, Label, ModelSource, Photo
from edgora.client.network.outages import through_outages
from edgora.client.network.steps import Flow
from edgora.client.offload.settings import OffloadSettings
from edgora.client.programs import plans
from edgora.client.programs.plans import Plan
from edgora.client.programs.program import Program
from edgora.client.programs.results import Result
from edgora.client.raising import fix_shown
from edgora.client.sharing.calls import SharedCalls, Sharer
from edgora.client.tasks import flow
from edgora.client.tasks.delivery import most_cost
from edgora.client.tasks.flow import Delivery, Ticket
from edgora.client.tasks.journal import MemoryJournal
from edgora.client.tasks.lies import look_for_lies
from edgora.wire.errors import NoLiveRuntime, Refused
from edgora.wire.tasks.generation import Skill

if TYPE_CHECKING:
    from edgora.client.models.blocking import ModelBase
    from edgora.client.models.calls import Caller
    from edgora.client.models.operations import Models
    from edgora.client.models.ready import Ready, Vectors


_TOP, _THRESHOLD = 5, 0.8
Items = Iterable[Any] | AsyncIterable[Any]


@dataclass
class Operations[ItemsT: Items, MapT, ModelT, ChannelT, OffloadedT](ABC):
    """The type variables are what a client's `map` takes and returns, and what `model`, `channel` and `offload` return."""

    session: Session
    journal: MemoryJournal
    limits: Limits
    ready_models: "dict[str, Ready]"
    shared_calls: SharedCalls
    client: Any
    """An operation that consists of others calls this client's methods, which a subclass may have overridden."""
    timeout_s: float | None
    is_concurrent: ClassVar[bool] = False
    """Whether the caller's code goes on while an operation waits."""

    @abstractmethod
    def bound(self, deadline: Deadline | None) -> AbstractAsyncContextManager[None]:
        """Return a block whose waits raise TimeoutError at the deadline."""

    async def perform_patiently[T](self, steps: Flow[T]) -> T:
        """Like `perform`, but wait while the client is offline."""
        return await self.perform(through_outages(self.session, steps))

    async def _raise_proven_lies(self) -> None:
        if self.session.unchecked.delivered_ms:
            await self.perform(look_for_lies(self.session))

    @abstractmethod
    async def outcome(self, returned: Any) -> Any:
        """Return the value of a call to one of `client`'s methods."""

    @abstractmethod
    async def perform[T](self, steps: Flow[T]) -> T: ...

    @abstractmethod
    def new_map(self, driver: Driver, items: Items) -> MapT: ...

    @abstractmethod
    async def drain(self, results: MapT, each: Callable[[Any], Awaitable[None]]) -> MapProgress:
        """Read a map to its end, and close it whatever happens."""

    @abstractmethod
    def new_model(self, models: "Models[MapT]", caller: "Caller") -> ModelT: ...

    @abstractmethod
    def new_channel(self, dispatcher: Callable[[ClientAccess], Dispatcher]) -> ChannelT: ...

    @abstractmethod
    def new_offloaded(self, settings: OffloadSettings) -> OffloadedT: ...

    @takes(Order)
    @documented_by(quoting.quote)
    async def quote(self, order: Order, patience_ms: int = 30_000) -> Quote:
        quote = await self.perform(quoting.quote(self.session, self.limits.order(order), patience_ms))
        self.limits.require_cost(quote.maximum)
        return quote

    @takes(KernelWork)
    @documented_by(kernels.quote_kernel)
    async def quote_kernel(self, work: KernelWork, given: KernelInput) -> Quote:
        return await self.perform(kernels.quote_kernel(self.session, kernel_within(work, self.limits), given))

    @takes(Program)
    @documented_by(plans.plan)
    async def plan(self, program: Program, patience_ms: int = 30_000) -> Plan:
        return await self.perform(plans.plan(self.session, self.limits.program(program), patience_ms))

    @takes(Order)
    @documented_by(flow.submit)
    async def submit(
        self,
        order: Order,
        agreed: Quote | None = None,
        remark: Mapping[str, str] | None = None,
        patience_ms: int = 120_000,
    ) -> Ticket:
        await self._raise_proven_lies()
        if agreed is not None and self.limits.has_bounds:  # a client with other limits may have made the quote
            agreed = await self.quote(replace(order, price=agreed.price), patience_ms)
        elif self.limits.max_cost is not None:
            agreed = await self.quote(order, patience_ms)
        return await self.perform(flow.submit(self.session, self.limits.order(order), agreed, remark, patience_ms))

    @takes(Order)
    async def compute(self, order: Order, patience_ms: int = 600_000) -> Delivery:
        """Submit an order and return its verified result. This is `submit` followed by `deliver`.

        patience_ms: The timeout for each wait in `submit`, and again for the result.
        """
        ticket = await self.outcome(self.client.submit(order, patience_ms=patience_ms))
        delivery: Delivery = await self.outcome(self.client.deliver(ticket, patience_ms))
        return delivery

    @takes(Program, str, KernelWork)
    async def run(
        self,
        program: Program | str | KernelWork,
        agreed: Plan | os.PathLike[str] | bytes | KernelInput | None = None,
        *,
        patience_ms: int | None = None,
        detach: bool = False,
        remark: Mapping[str, str] | None = None,
        on_result: Callable[[Any], None] | None = None,
        share: bool = False,
        **options: Any,
    ) -> Result | KernelResult:
        """Run your own program to its end, and return what it wrote. A program that fails is a result too: see `check`.

        Limits that you did not set start small. An attempt that meets one is paid, and the next gets more, within the
        plan's `maximum`. With a `Journal`, later runs start with what the module needed, and an equal call takes up a
        run that a kill has interrupted. Ctrl-C cancels the task, for the price of what it has used; so does cancelling
        the call in asyncio.

        `run("sobel", Path("photo.jpg"))` runs a bundled kernel on a file of any size, and returns a `KernelResult`.

        agreed: A plan that the user has accepted. None makes one. After a kernel's name: its file, as a Path or bytes.
        patience_ms: The timeout for each wait. None waits as long as an attempt may take.
        detach: Leave the task running when interrupted.
        remark: Your own fields for the journal.
        on_result: Stores the result. Until it has returned, an equal call gets this result and pays nothing.
        share: Let short runs that wait at the same time share a task, as those of `call` do. The task's id then no longer
        names this run alone. It cannot be combined with the four arguments above.
        options: The limits of `limited`, and for a kernel its own as `options={...}`.
        """
        manner: dict[str, Any] = {"patience_ms": patience_ms, "detach": detach, "remark": remark}
        for name, value in {**manner, "on_result": on_result}.items() if share else ():
            if value:
                raise Refused(f"a run with {name}= needs a task of its own", field="share", fix="leave out one of them")
        await self._raise_proven_lies()
        result: Result | KernelResult
        if not isinstance(program, Program):
            driver = kernel_driver(self.session, self.journal, program, self.limits, options, **manner)
            driver.sharing = Sharer(self.shared_calls) if share else None
            result = await self._only_result(driver, agreed or b"", on_result)
        elif options.keys() - {*LIMITS, *CHOICES} or not isinstance(agreed, Plan | None):
            raise Refused("a Program has its input and its options already", field="program", fix="give them to it")
        else:
            if agreed is not None:
                for name in ("price", "runtime", *CHOICES):
                    if options.get(name) is not None:
                        raise Refused(f"the agreed plan has decided {name}", field=name, fix="make the plan with it")
                self.limits.tightened(options).require_plan(agreed)
                if agreed.readers == MEMBERS:
                    program = Limits(servers=MEMBERS).program(program)
            program = self.limits.program(program, options)
            if program.may_change:
                program = await self.perform(in_thread(program.current))
            driver = RunDriver(self.session, program, agreed, on_result=on_result, **manner)
            if share or (program.may_share and not any((*manner.values(), on_result))):
                driver.sharing = Sharer(self.shared_calls)
            result = await self._only_result(driver, program)
        return cast("Result | KernelResult", result)

    async def _only_result(self, driver: Driver, item: object, store: Callable[[Any], None] | None = None) -> Any:
        results = []

        async def keep(result: object) -> None:
            results.append(result)
            if store is not None:
                await self.perform(in_thread(partial(store, result)))

        await self.drain(self.new_map(driver, [item]), keep)
        return results[0]

    @takes(Callable)
    async def call[T](self, function: Callable[..., T], /, *args: Any, **keywords: Any) -> T:
        """Call a Python function on an edge server. Return its value or raise its exception, and print what it printed.

        The helpers, constants, classes and pure-Python packages that it uses go along. If it needs a C extension, it runs
        in a native environment. Raises Refused, before anything is
        paid, for what cannot run there, and ProgramFailed if the call meets a limit. Ctrl-C cancels it.

        Short calls that are made at the same time, from threads or asyncio, share a task.

        Keywords go to the function, except for those of `limited` and those below. One that the function may take too
        is refused: write `edge.limited(deadline=5).call(f, x)`, or `edge.call(functools.partial(f, deadline=5), x)`.

        packages: Installed packages to send besides those that the function is seen to use.
        files: Files and folders that it may read, as for a `Program`.
        outputs: Files and folders that it writes, to be saved here.
        seed: Makes the call repeat exactly, as for a `Program`.
        """
        with fix_shown():
            runtime = runtime_for(self.limits.runtime, self.limits.cores)
            make = partial(single_call, function, args, keywords, runtime=runtime, unpickle=self.limits.unpickle)
            make = partial(make, accept_differences=self.limits.accept_differences)
            make = partial(make, seeds=Seeds().draw() if self.is_concurrent else None)
            batch = await self.perform(in_thread(make))  # it reads packages
            batch.program.may_share = True  # the `run` of a subclass may not take `share`
            result = await self.outcome(self.client.run(batch.program))
            outcome = batch.outcomes(result)[0]
            if isinstance(outcome.error, ImportError) and result.ticket.offer.runtime_kind.is_repeatable:
                outcome = await self._repeated_natively(batch, result, outcome)
        with fixes_for(function, args):
            value: T = outcome.unwrap()
        return value

    async def _repeated_natively(self, batch: Batch, failed: Result, outcome: Outcome) -> Outcome:
        """Repeat a call if one of its libraries imports what the sandbox lacks. Otherwise return its first outcome."""
        assert batch.native_repeat is not None
        assert outcome.error is not None
        repeat = await self.perform(in_thread(partial(batch.native_repeat, outcome)))
        if repeat is None:
            return outcome
        try:
            if (max_cost := self.limits.program(batch.program).max_cost) is not None:
                fees = failed.attempts * (await self.plan(batch.program)).quote.settling
                spent = failed.cost - failed.delivery.cost + most_cost(failed.ticket.offer, failed.delivery) + fees
                repeat.program.max_cost = max(0, max_cost - spent)
            result = await self.outcome(self.client.run(repeat.program))
        except (Refused, NoLiveRuntime) as refusal:
            note_not_repeated(outcome.error, refusal)
            return outcome
        return repeat.outcomes(result)[0]

    def map(
        self,
        what: Mappable,
        /,
        *iterables: ItemsT,
        ordered: bool = True,
        return_exceptions: bool = False,
        max_cost: int | str | None = None,
        progress: ShowsProgress = None,
        proof: ProofPath = None,
        **options: Any,
    ) -> MapT:
        """Apply a function, a program or a kernel to each item, on many servers at once. Return an iterator of results.

        Items are read only a little ahead, and small ones share a task. A task that a server loses or delays is run
        elsewhere. Ctrl-C cancels. With a `Journal`, an equal call goes on where this one was interrupted.

        In `AsyncClient` it is for `async for`, the iterables may be asynchronous, and cancelling the loop cancels it.

        what: A function; a `Program` or its module's path, whose results are `Result`s; or the name of a bundled
        kernel, whose results are `KernelResult`s.
        iterables: For a function, one for each argument. For a program: bytes or Paths for its standard input, or
        words or lists of words as further arguments. For a kernel: bytes or Paths, or dicts of options.
        ordered: With False, results come as they complete; `indexed()` gives each with its item's index.
        return_exceptions: Yield an item's exception in place of its result, instead of raising it.
        max_cost: The most to pay for the whole map, in wei or as "0.001 ether". Repeated work counts.
        progress: Whether to show a bar on stderr, or a callback for each `MapProgress`. None: on a terminal only.
        proof: The file for the proof of the whole map, which `edgora verify` checks. It holds the results too.
        options: For a function `kwargs`, `packages`, `files` and `outputs`; for a kernel `options`; for a path, what `Program`
        takes. For all: the limits of `limited`.
        """
        with fix_shown():
            work = _work_of(what, options, self.limits)
            own_cost = what.max_cost if isinstance(what, Program) else None
            budget = budget_within(own_cost if max_cost is None else max_cost, self.limits)
        if isinstance(work, FunctionWork):
            work.budget = budget
        driver, items = map_driver(
            self.session,
            self.journal,
            work,
            iterables,
            read=work.read if isinstance(work, FunctionWork) else None,
            ordered=ordered,
            return_exceptions=return_exceptions,
            budget=budget,
            progress=progress,
            proof=proof,
        )
        driver.deadline = Deadline.after(self.timeout_s)
        return self.new_map(driver, items)

    def channel(
        self,
        what: "Mappable | ModelBase",
        /,
        *,
        max_cost: int | str | None = None,
        audit: bool | None = None,
        **options: Any,
    ) -> ChannelT:
        """Return a channel to the nearest server, for a `with` block. Each call of it takes one round trip.

        An answer is that server's signed word when it arrives. Some seconds later, its segment is checked and paid like
        any task. If the check fails, the next call or the close raises. The first call opens the channel.

        what: A function, which may be a generator; a `Program`; the name of a kernel; or a model. The last three are
        called with what an item of their `map` would be.
        max_cost: The most to pay for all calls, in wei or as "0.001 ether".
        audit: Whether f + 1 servers compute every segment, each of which is paid. None means yes, unless `verify` is False.
        options: Those of `map`, and `outputs` for a model. `verify=True` and `deadline` are refused.
        """
        work, budget = self._channel_work(what, max_cost, options, audit=audit)
        return self.new_channel(partial(Dispatcher, work=work, budget=budget, audit=audit, timeout_s=self.timeout_s))

    def offload(
        self,
        function: Callable[..., Any],
        /,
        *,
        within: float | None = None,
        policy: object = None,
        max_cost: int | str | None = None,
        audit: bool | None = None,
        compute_w: float | None = None,
        radio_w: float | None = None,
        joule_cost: float = 0,
        varies: bool = False,
        **options: Any,
    ) -> OffloadedT:
        """Return a function that runs at home or through a `channel`, wherever each call is expected to end first.

        Without a link, a server or money it runs at home. So does a call that fails on a server, changes its arguments or
        its state, or writes a file. A server's answers are used only after one has agreed with that at home.
        A call may run in both places: as a trial of the server, or because that answer is late. Use it in a `with` block.

        within: The seconds that a call may take. If the server's answer is late, the call starts at home in time.
        policy: A device policy of the city that decides instead: its name, its settings as a dict, or an object.
        max_cost: The most to pay for all calls and trials, in wei or as "0.001 ether".
        audit: As for `channel`.
        compute_w: The device's power while it computes, in watts, for estimates of energy.
        radio_w: Its power while it sends or receives.
        joule_cost: For a policy: what a joule adds to a call's score, to which a call that takes all of `within` adds 1.
        varies: Its results differ by design, as with random numbers or a measured time. Only their type is compared.
        options: Those of `channel`.
        """

        def new_work() -> FunctionWork:
            work, _ = self._channel_work(function, max_cost, options, audit=audit)
            assert isinstance(work, FunctionWork)
            return work

        with fix_shown():
            if not callable(cast("object", function)):
                detail = f"a {type(function).__name__} cannot run at home"
                raise Refused(detail, field="function", fix="give a function, or use `channel`")
            if self.timeout_s is not None:
                raise Refused("a run at home cannot be interrupted", field="timeout", fix="give within= instead")
            for name, value in {"verify": self.limits.verify, "deadline": self.limits.deadline}.items():
                if value or options.get(name):
                    raise Refused(f"a channel cannot keep to {name}", field=name, fix="leave it out, and see within=")
            if fixed := options.pop("kwargs", None):
                function = partial(function, **fixed)
            options = {name: list(value) if isinstance(value, Iterator) else value for name, value in options.items()}
            return self.new_offloaded(
                OffloadSettings(
                    function=function,
                    new_work=new_work,
                    forget=self.journal.forget,
                    varies=varies,
                    audit=audit,
                    budget=budget_within(max_cost, self.limits),
                    within=within,
                    given_policy=policy,
                    compute_w=compute_w,
                    radio_w=radio_w,
                    joule_cost=joule_cost,
                )
            )

    def _channel_work(
        self,
        what: "Mappable | ModelBase",
        max_cost: int | str | None,
        options: Mapping[str, Any],
        *,
        audit: bool | None,
    ) -> tuple[Computation, int | None]:
        """Return what a channel computes, and its budget. Raises Refused."""
        with fix_shown():
            if not isinstance(audit, bool | None):
                raise Refused(f"audit is {audit!r:.60}", field="audit", fix="give True or False")
            if options.get("expected_seconds") is not None:
                raise Refused("a channel learns its time from its calls", field="expected_seconds", fix="leave it out")
            if audit is False:
                options = {"verify": False, **options}
            if hasattr(what, "channel_work"):  # a model, whose class needs libraries that may be missing
                work, own_cost = what.channel_work(options)
            else:
                work = _work_of(what, options, self.limits, for_channel=True)
                own_cost = what.max_cost if isinstance(what, Program) else None
            budget = budget_within(own_cost if max_cost is None else max_cost, self.limits)
        if isinstance(work, FunctionWork):
            work.budget, work.is_channel = budget, True
        return work, budget

    async def chat(
        self,
        /,
        messages: Messages,
        *,
        model: str = "chat",
        max_tokens: int = MAX_TOKENS,
        temperature: float = TEMPERATURE,
        top_p: float = 1,
        seed: int | None = None,
        stop: str | Sequence[str] = (),
        on_cost: Callable[[bytes, int], object] | None = None,
        schema: Mapping[str, Any] | type | None = None,
        tools: Tools = (),
        tool_choice: ToolChoice = "auto",
        **limits: Any,
    ) -> ChatReply:
        """Ask a language model that the servers have installed. The answer is checked before it is returned.

        messages: A question, or a conversation as dicts with `role` and `content`. A last message of the assistant is continued.
        model: A name from `generating_models`. "chat" is the largest.
        max_tokens: The longest answer. Money is reserved for it, and you pay for the tokens that are made.
        temperature: From 0, which always takes the likeliest token, to 2.
        top_p: Draw only among the likeliest tokens that have this probability together.
        seed: None draws one.
        stop: Texts before which the answer ends.
        on_cost: Gets a task's id and the wei that a run in it has cost, even some seconds after you have stopped it.
        schema: A JSON schema or a pydantic model. The answer's text is then JSON that fits it, unless it is cut.
        tools: Functions that the model may ask for, as dicts with `name`, `description` and the schema `parameters`.
        tool_choice: "auto", "none", "required", or the name of the tool that the model must call.
        limits: Those of `limited`, but for `deadline`.
        """
        with fix_shown():
            call = chat_request(messages, max_tokens, temperature, top_p, seed, stop, schema, tools, tool_choice)
            *_, reply = [piece async for piece in self._generation("chat", model, limits, on_cost).chat(call)]
        assert isinstance(reply, ChatReply)
        return reply

    def chat_stream(
        self,
        /,
        messages: Messages,
        *,
        model: str = "chat",
        max_tokens: int = MAX_TOKENS,
        temperature: float = TEMPERATURE,
        top_p: float = 1,
        seed: int | None = None,
        stop: str | Sequence[str] = (),
        on_cost: Callable[[bytes, int], object] | None = None,
        schema: Mapping[str, Any] | type | None = None,
        tools: Tools = (),
        tool_choice: ToolChoice = "auto",
        **limits: Any,
    ) -> ChatStream:
        """Like `chat`, for a loop over the text as it is made. If you leave the loop, you pay for what was made.

        As in a `channel`, the text is checked afterwards, and a lie raises at the next request or the client's close.
        """
        with fix_shown():
            call = chat_request(messages, max_tokens, temperature, top_p, seed, stop, schema, tools, tool_choice)
            generation = replace(self._generation("chat", model, limits, on_cost), is_streamed=True)
            if generation.limits.verify:
                fix = "ask without streaming, or leave verify out"
                raise Refused("a stream is read before another server could verify it", field="verify", fix=fix)
        bound = partial(self.bound, Deadline.after(self.timeout_s))
        return ChatStream(generation.chat(call), blocks=not hasattr(self.client, "aclose"), bound=bound)

    async def transcribe(
        self,
        /,
        audio: str | os.PathLike[str] | bytes | BinaryIO,
        *,
        model: str = "transcribe",
        language: str | None = None,
        on_segment: Callable[[Segment], object] | None = None,
        on_cost: Callable[[bytes, int], object] | None = None,
        prompt: str = "",
        temperature: float = 0,
        **limits: Any,
    ) -> Transcription:
        """Write down what is said in a recording of any length. It needs the extra `audio`. See also `chat`.

        audio: WAV, MP3, M4A, OGG, WebM or FLAC, as a path, bytes or an open file.
        language: A code such as "en". With None, the model finds it for each segment.
        on_segment: Gets each `Segment` when it is done.
        prompt: A text whose spelling the model should follow, such as a list of names. It may have up to 221 bytes.
        temperature: From 0 to 1. A segment in which the model repeats itself without end is tried again at higher ones.
        """
        with fix_shown():
            return await self._generation("transcribe", model, limits, on_cost).transcribe(
                audio, speech_request(language, prompt, temperature), on_segment
            )

    def _generation(self, skill: Skill, model: str, limits: Mapping[str, Any], on_cost: OnCost | None) -> Generation:
        channels = self.client._maps.channels  # noqa: SLF001 - its own client
        return Generation(
            self.session, self.perform_patiently, self.new_channel, channels, skill, model, self.limits, on_cost
        ).within(limits)

    async def model(
        self,
        /,
        source: str | os.PathLike[str],
        *,
        public: bool | None = None,
        runtime: Literal["native", "sandbox"] | None = None,
        progress: bool | None = None,
        **limits: Any,
    ) -> ModelT:
        """Open an ONNX model, to `run` or `map` on the servers. Nothing is sent yet. It needs the extra `models`.

        Raises Refused for a file that is no model, or has operators that the servers' runtime lacks.

        source: A file, a folder, or OWNER/NAME on Hugging Face, which may end in @REVISION and :FILE.
        public: Whether anybody may read the model, so that all users share one copy. None: only the ready models.
        runtime: "native" or "sandbox". None runs natively where enough servers have the model installed.
        progress: Whether to show a download on stderr. None: on a terminal only.
        limits: Those of `limited`, for each of its runs and maps.
        """
        models, options = self._models(), {"public": public, "runtime": runtime, "progress": progress, **limits}
        return self.new_model(models, await models.open(source, options))

    async def classify(
        self, /, photo: Photo, top: int | None = _TOP, *, model: ModelSource | None = None, **options: Any
    ) -> Found[Label]:
        """Say what a photo shows: the `top` labels with their scores, best first. The list has `runtime`, `cost` and
        `save_proof`, like `Outputs`.

        photo: A path, a file's content, a Pillow image, or an array of uint8.
        model: A folder or a name on Hugging Face. By default it is ResNet-50, which is downloaded at first use.
        options: Those of `model`. Or `channel`, which is `edge.channel(edge.model("classify"))` or the like.
        """
        return await self._models().classify(photo, _TOP if top is None else top, model, options)

    async def detect(
        self, /, photo: Photo, threshold: float | None = _THRESHOLD, *, model: ModelSource | None = None, **options: Any
    ) -> Found[Box]:
        """Find the objects in a photo whose score is at least `threshold`, best first. See `classify`; the default is DETR."""
        return await self._models().detect(photo, _THRESHOLD if threshold is None else threshold, model, options)

    async def embed(
        self, /, texts: str | Iterable[str], *, model: ModelSource | None = None, **options: Any
    ) -> "Vectors":
        """Return a vector for a text, or a row for each of many. See `classify`; the default is all-MiniLM-L6-v2.

        Here `max_cost` and `progress` are for all texts together, and `proof` names a file for their proof.
        `prompt` stands before each text, and `prompt_name` chooses one of the model's; without them its default does.
        A text that is longer than the model reads is refused at no cost, unless `truncate=True` lets the client cut it.
        """
        return await self._models().embed(texts, model, options)

    def _models(self) -> "Models[MapT]":
        require_libraries(for_file=True)
        from edgora.client.models.operations import Models

        return Models(self)


def _work_of(what: object, options: Mapping[str, Any], limits: Limits, *, for_channel: bool = False) -> Computation:
    if callable(what):
        return function_work(what, dict(options), limits, for_channel=for_channel)
    return work_of(what, dict(options), limits, for_channel=for_channel)
