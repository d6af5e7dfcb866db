"""A run of a model as a `Program`: in the native class where enough servers have it, and else in the sandbox."""

from collections.abc import Iterable, Mapping, Sequence
from copy import copy
from dataclasses import replace
from hashlib import sha256
from typing import Any

from edgora.client.account.budget import require_budget
from edgora.client.account.sellers import advertisers
from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing
from edgora.client.account.working_rules import require_working_rules
from edgora.client.files import LocalFile
from edgora.client.files.transfer import in_thread
from edgora.client.keys.trust import Trust, hex0x
from edgora.client.limits import Limits, refuse_unknown
from edgora.client.models.arrays import Arrays, checked, pack, uneven_axis, unpack
from edgora.client.models.graphs import ModelFile
from edgora.client.models.limits import FirstOffer, first_offer
from edgora.client.models.results import ModelSource, Outputs, Where, where_of
from edgora.client.models.sources import ShowsDownload, locate, version_of
from edgora.client.network.steps import Flow, Tell
from edgora.client.programs.history import Entries, Known, known_needs, largest_output
from edgora.client.programs.ladder import LONG_OUTPUT, Needs
from edgora.client.programs.plans import Plan, plan
from edgora.client.programs.program import AnyPath, Program
from edgora.client.programs.results import Result
from edgora.wire.errors import NoLiveRuntime, NoRuntime, Refused, TooLarge
from edgora.wire.market.transactions import MAX_INPUT
from edgora.wire.tasks.classes import ModelClass, classes_of, is_class
from edgora.wire.tasks.models import ModelCall
from edgora.wire.tasks.runtimes import ONNX, PAGE

_INLINE_BYTES = MAX_INPUT // 2
"""Tensors serve one task, so they travel with it. As a file they would take more requests."""
_SIZED_BY_VALUES = frozenset(("Compress", "If", "Loop", "NonMaxSuppression", "NonZero", "Unique"))
_FRAME_BYTES = 4096
"""The names and shapes in an output."""


class ModelProgram(Program):
    """Made without inputs. `on` gives it some."""

    def __init__(
        self, file: ModelFile, model_class: ModelClass | None, *, public: bool, limits: Mapping[str, Any]
    ) -> None:
        self._file, self._class = file, model_class
        open_axes = {axis for info in file.outputs for axis in info.shape or () if not isinstance(axis, int)}
        given_axes = {axis for info in file.inputs for axis in info.shape or () if axis is not None}
        self._output_varies = (bool(open_axes - given_axes) and not file.takes_batches) or any(
            name in _SIZED_BY_VALUES for _, name in file.operators
        )
        """Whether the length of an output may depend on the inputs' values."""
        # One name for all, so that copies of a public model share an upload and a snapshot.
        name = "model.onnx" if "model.onnx" not in file.weights else "graph.onnx"
        paths = {} if model_class else {name: file.path, **file.weights}
        files: dict[str, Any] = {"public_files" if public else "files": paths}
        argv = ModelCall(name).argv
        super().__init__(b"", args=argv[1:], name=argv[0], **files, **limits)
        self._needs: Needs | None = None
        self._sized(0)

    def _runtime_for(self, _module: AnyPath | bytes, _named: str | None) -> str:
        return ONNX if self._class is None else self._class.runtime

    def current(self) -> "ModelProgram":
        """A model stays the one that was opened and checked. `Caller.has_changed` says when to open it anew."""
        return self

    def on(self, arrays: Arrays, outputs: Sequence[str] = ()) -> "ModelProgram":
        """Raises Refused if the arrays are too large."""
        other, packed = copy(self), pack(arrays)
        other.args += tuple(outputs)
        other.stdin = packed if len(packed) <= _INLINE_BYTES else LocalFile.of_bytes(packed)
        other._check_files()  # noqa: SLF001 - of the same class
        shapes = {name: array.shape for name, array in arrays.items()}
        identity = self.runtime, [file.fingerprint for file in self.files], shapes, outputs
        other.lineage = hex0x(sha256(repr(identity).encode()).digest())
        other._needs = self.tariff(shapes)  # noqa: SLF001 - of the same class
        return other._sized(len(packed))  # noqa: SLF001 - of the same class

    def _sized(self, input_bytes: int) -> "ModelProgram":
        first = FirstOffer(0, 0) if self._class else first_offer(self._file.size, input_bytes)
        pages = first.memory_bytes // PAGE
        self.info = replace(self.info, memory_pages=min(pages, self.memory_pages or pages))
        self.start_fuel = first.fuel
        return self

    def tariff(self, shapes: Mapping[str, Sequence[int]]) -> Needs | None:
        """Return what a native run needs. In the sandbox that is found by running."""
        if self._class is None:
            return None
        shapes = {info.name: shapes[info.name] for info in self._file.inputs if not info.is_optional}
        tariff = self._class.tariff
        return Needs(tariff.fuel.at(shapes), tariff.memory.at(shapes), tariff.output.at(shapes) + _FRAME_BYTES, 0)

    def known_needs(self, journal: Entries) -> Known | None:
        """Runs on inputs of equal shapes need about the same."""
        known = known_needs(journal, self.lineage, "")
        if self._needs is not None:
            known = Known(self._needs, ended=True, same_input=True)
        if known is None:
            return None
        output = self.output_limit(known.needs.output_bytes, largest_output(journal, self.lineage))
        return Known(known.needs._replace(output_bytes=output), known.ended, same_input=True)

    def output_limit(self, expected: int, seen: int) -> int:
        """Spare output is free, and an attempt that lacks it is paid. But a deadline counts the time to send it."""
        if not self._output_varies:
            return max(expected, seen)
        return max(expected, 2 * seen, LONG_OUTPUT if self.patience_ms is None else 0)

    def fingerprint(self) -> str:
        return sha256(f"{self.runtime} {super().fingerprint()}".encode()).hexdigest()


class Caller:
    """A model that is checked and can be sent, with the user's choices for it. See `Client.model`."""

    def __init__(
        self,
        source: ModelSource,
        *,
        public: bool | None = None,
        runtime: Where | None = None,
        progress: ShowsDownload = None,
        **limits: Any,
    ) -> None:
        _check_runtime(runtime)
        refuse_unknown(limits, "a model")
        self._source, self._version = source, version_of(source)
        path, self.name, is_published = locate(source, progress)
        self.file = ModelFile(path)
        for fault in self.file.faults():
            raise fault
        self.wanted, self._public, self._limits = runtime, is_published if public is None else public, limits
        self._used: list[Where | None] = [None]  # shared with the copies that `within` makes
        self._programs: dict[ModelClass | None, ModelProgram] = {}
        self._program(None)  # raises Refused for a wrong limit, and notes the version of the files that was read

    def within(self, limits: Mapping[str, Any]) -> "Caller":
        """Return this model within the limits of one operation as well. Raises Refused."""
        own = {name: value for name, value in limits.items() if value is not None}
        if not own:
            return self
        refuse_unknown(own, "a model")
        _check_runtime(wanted := own.pop("runtime", self.wanted))
        within = copy(self)
        vars(within).update(wanted=wanted, _programs={}, _limits=Limits().tightened(self._limits).keywords(own))
        within._program(None)  # noqa: SLF001 - of this class; raises Refused for a wrong limit
        return within

    @property
    def used(self) -> Where | None:
        """The runtime of the latest task."""
        return self._used[0]

    def has_changed(self) -> bool:
        return self.file.has_changed() or version_of(self._source) != self._version

    def _program(self, model_class: ModelClass | None) -> ModelProgram:
        if model_class not in self._programs:
            self._programs[model_class] = ModelProgram(self.file, model_class, public=self._public, limits=self._limits)
        return self._programs[model_class]

    @property
    def max_cost(self) -> int | None:
        return self._program(None).max_cost

    def check(self, inputs: object, outputs: Sequence[str] | str = ()) -> tuple[Arrays, Sequence[str]]:
        """Raises Refused."""
        return checked(inputs, self.file.inputs), self.check_outputs(outputs)

    def check_outputs(self, outputs: object) -> Sequence[str]:
        outputs = () if outputs is None else outputs
        if not isinstance(outputs, Iterable):
            raise Refused(f"the outputs are {outputs!r:.60}", field="outputs", fix="give a list of their names")
        names = [info.name for info in self.file.outputs]
        wanted = tuple(dict.fromkeys([outputs] if isinstance(outputs, str) else outputs))
        for name in wanted:
            if name not in names:
                raise Refused(f"the model has no output {name!r}", field="outputs", fix=f"it has {', '.join(names)}")
        return wanted

    def native_refusal(self, inputs: object) -> Refused | None:
        """Return the refusal of a native class for inputs that its tariff was not made for."""
        for info in self.file.inputs:
            if info.is_optional and isinstance(inputs, Mapping) and info.name in inputs:
                detail = f"natively, {info.name!r} always has its default value"
                return Refused(detail, field="inputs", fix='leave it out, or give runtime="sandbox"')
        if isinstance(inputs, Mapping) and (uneven := uneven_axis(inputs, self.file.inputs)):
            return Refused(
                f"natively, axes of one name have one length; {uneven}", field="inputs", fix='give runtime="sandbox"'
            )
        return None

    def choose(self, session: Session, inputs: object) -> Flow[ModelProgram]:
        """Return the program for the best runtime that the servers have for these inputs, and say which that is."""
        refusal = self.native_refusal(inputs)
        if refusal and self.wanted == "native":
            raise refusal
        platform = yield from get_listing(session, CACHE_TTL_MS)
        yield from require_working_rules(session)
        counted = [(runtime.name, runtime.engine) for runtime in platform.info.runtimes if is_class(runtime.name)]
        chosen = None
        if counted and self.wanted != "sandbox" and not refusal:
            live = [seller.terms for seller in advertisers(platform.servers) if seller.server.live]
            found = classes_of((yield from in_thread(lambda: self.file.digest)), counted)
            sizes = {one: sum(terms.engine(one.runtime) == one.engine for terms in live) for one in found}
            chosen = max(filter(sizes.__getitem__, sizes), key=sizes.__getitem__, default=None)
        if chosen is None and self.wanted == "native":
            fix = "leave out runtime= to use the sandbox, or ask the operators to install the model"
            raise Refused(f"too few servers have {self.name} installed to run it natively", field="runtime", fix=fix)
        program = self._program(chosen)
        if (where := where_of(program.runtime)) != self.used:
            self._used[0] = where
            why = "" if self.wanted or refusal else ": too few servers have it installed"
            yield Tell("runtime", f"{self.name} runs natively" if chosen else f"{self.name} runs in the sandbox{why}")
        return program

    def prepare(self, session: Session, arrays: Arrays, outputs: Sequence[str]) -> Flow[tuple[ModelProgram, Plan]]:
        """Raises Refused, before anything is signed, if the run is known not to fit."""
        for is_last in (False, True):
            program = (yield from self.choose(session, arrays)).on(arrays, outputs)
            try:
                agreed = yield from plan(session, program)
            except NoRuntime, NoLiveRuntime:
                if is_last or program.runtime == ONNX:
                    raise
                session.clear_cache()  # the class may have lost its servers since they were listed
            else:
                break
        needs = program.tariff({name: array.shape for name, array in arrays.items()})
        if needs is not None and needs.fuel > agreed.ladder.top.fuel:
            require_budget(program.max_cost, agreed.reserve(needs.fuel), "the run")
            detail = f"these inputs take {needs.fuel:,} fuel, and a task gets {agreed.ladder.top.fuel:,}"
            raise TooLarge(detail, field="inputs", fix="use `map`, with smaller batches")
        if needs is not None and needs.memory_bytes > agreed.memory:
            detail = f"these inputs take {needs.memory_bytes:,} bytes of memory, and a task gets {agreed.memory:,}"
            raise TooLarge(detail, field="inputs", fix="use `map`, with smaller batches")
        return program, agreed

    @staticmethod
    def read(result: Result, trust: Trust, *, is_shared: bool = False) -> Outputs:
        """Raises ProgramFailed, with onnxruntime's words for what went wrong."""
        return Outputs(unpack(result.check().stdout), result, trust, is_shared=is_shared)


def _check_runtime(runtime: object) -> None:
    if runtime not in {None, "native", "sandbox"}:
        raise Refused(f"there is no runtime {runtime!r} for models", field="runtime", fix='name "native" or "sandbox"')
