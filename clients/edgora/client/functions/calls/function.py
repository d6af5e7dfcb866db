"""A function as it was captured, which encodes its calls and makes the `Program` that runs them."""

import functools
import inspect
import pickle
import re
import sys
import threading
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from copy import copy
from hashlib import sha256
from importlib.util import find_spec
from typing import Any, Literal, NamedTuple

from edgora.client.files import LocalFile
from edgora.client.files.local import InMemory
from edgora.client.files.outputs import STAND_IN
from edgora.client.files.places import OutputPaths, Places
from edgora.client.files.values import LARGE_BYTES, uploads_of
from edgora.client.functions.array_uses import array_among
from edgora.client.functions.calls.items import LargeItem, named_stream, pickled, stages_of
from edgora.client.functions.calls.outcomes import Batch
from edgora.client.functions.calls.seeds import GENERATORS, Seeds
from edgora.client.functions.capture import PROTOCOL, Capture, capture
from edgora.client.functions.generators import note_sent
from edgora.client.functions.guest.calls import ZONE_MODULE
from edgora.client.functions.imports import NeedsNative
from edgora.client.functions.late_imports import wanted_after
from edgora.client.functions.packages import FOLDER, Packages, import_fuel
from edgora.client.functions.sources import definition_of
from edgora.client.functions.values import Sent
from edgora.client.programs.caller_settings import caller_settings, zone_settings
from edgora.client.programs.environments import NATIVE, SANDBOX, Wanted, checked_cores
from edgora.client.programs.findings import Difference, Lookups
from edgora.client.programs.guest_code import boot_script, module_text, part
from edgora.client.programs.program import HOME, Files, Program, fresh_entropy, listed_files
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import MAX_FILES
from edgora.wire.tasks.imports import IMPORTS
from edgora.wire.tasks.runtimes import PYTHON
from edgora.wire.units import ceil_div

_PARTS = ("emulation", "errors", "instances", "objects", "pickles", "values")
_MAX_INLINE_BYTES = 64 * 1024
"""A function that is larger, with its constants, travels as a file: once, and not with each task."""
_SCALARS = frozenset((int, float, str, bytes, bool, type(None)))
_FUEL_PER_NS = 4
"""The pace of a task's clock (sandbox.md)."""


class _Stage(NamedTuple):
    """What a guest loads before its items: first the function, then each class or package that an item brought up."""

    capture: Capture
    stream: Sequence[bytes | InMemory]
    uploads: Sequence[LocalFile]
    """The packages of this stage and of those before it."""
    wanted: Wanted | None


class _FunctionProgram(Program):
    is_function = True


class Function:
    """A function as it is now, with all that it needs on a server. Raises Refused for what cannot run there.

    packages: Packages to send besides those that the function is seen to use.
    files: Files and folders that it may read, as for a `Program`.
    calls: How often `encode` is called. "one" and "some" promise that the first time is at once.
    runtime: As for `Client.limited`. None takes the sandbox if that can run it.
    data: Large objects that many calls will have among their arguments. They are sent once, with the function.
    outputs: Files and folders that it writes, and that are saved here.
    unpickle: As for `Client`.
    accepts_differences: As `accept_differences` of `Client.limited`.
    """

    def __init__(
        self,
        function: object,
        packages: str | Iterable[str] = (),
        files: Files = (),
        *,
        calls: Literal["one", "some", "many"] = "many",
        may_yield: bool = False,
        runtime: str | None = SANDBOX,
        data: Sequence[object] = (),
        outputs: OutputPaths = (),
        unpickle: bool = False,
        accepts_differences: bool = False,
    ) -> None:
        if not callable(function):
            detail = f"a {type(function).__name__} is not a function"
            fix = "pass the function itself, and then its arguments; a kernel or a Program goes to `run` or `map`"
            raise Refused(detail, field="function", fix=fix)
        inner: object = function
        while isinstance(inner, functools.partial):
            inner = inner.func
        self.name: str = getattr(inner, "__name__", type(inner).__name__).strip("<>")
        self.is_generator = inspect.isgeneratorfunction(inner)
        if (self.is_generator and not may_yield) or inspect.isasyncgenfunction(inner):
            detail = f"{self.name} is a generator, which cannot come back"
            raise Refused(
                detail, field="function", fix="return a list of what it yields; a channel takes a plain generator"
            )
        if outputs and may_yield:
            raise Refused("a channel returns no files", field="outputs", fix="use call or map, or return their content")
        self.files, self._is_channel, self._unpickle = listed_files(files), may_yield, unpickle
        self.accepts_differences = accepts_differences
        self._settings = caller_settings()
        self._places = Places(self.files, outputs or ()) if self.files or outputs else None
        self._uploads: Sequence[LocalFile] = ()
        """Those of its latest task."""
        self._latest_values: set[bytes] = set()
        self._calls, self._is_called_once, self._has_encoded = calls, calls == "one", False
        self._function, self._runtime, self._cause = function, runtime, ""
        self._data = tuple(data)
        self.offload_choices: dict[str, Any] = {}
        """With these, `guest.effects` answers its channel."""
        self._named = [packages] if isinstance(packages, str) else list(packages)
        self._capture_function()
        inner = getattr(inner, "__func__", inner)
        own = (each for each in self._functions.values() if each is inner)
        self._first_imports = [name for each in own for name in definition_of(each).uses.first_imports]

    def _capture_function(self) -> None:
        try:
            packages = Packages(self._named, is_native=self._runtime not in {None, SANDBOX})
            first = capture(self._function, self.name, packages, data=self._data)
        except NeedsNative as need:
            if self._runtime is not None:
                raise
            self._runtime, self._cause = NATIVE, need.detail
            first = capture(self._function, self.name, Packages(self._named, is_native=True), data=self._data)
        self._native: Function | None = None
        """The same function, for the calls whose arguments need an environment."""
        self.successor: Function | None = None
        """The same function in an environment, once a call has failed in the sandbox at a library's import."""
        self._late_wanted: Wanted | None = None
        """What such a successor asks of the environment."""
        self._has_arrays, self._has_diagnostics = first.has_arrays, first.has_diagnostics
        self._has_structs = first.has_structs()
        self.drawn_from = _drawn_from(first)
        """The generators that get a seed from the caller's."""
        first.keep_objects()
        if self._calls == "many":
            self._refuse_generators(first)
            first.streams[0].watch()
        self.identities = (*first.identities, *map(id, self._data), self._places and self._places.outputs.identity)
        """With the `fingerprint`, these tell whether another `Function` may stand in for this one."""
        stream = first.take(may_borrow=self._is_called_once)
        if isinstance(stream[0], bytes) and len(stream) == 1 and len(stream[0]) > _MAX_INLINE_BYTES:
            stream = [b"", InMemory([memoryview(stream[0])])]
        self._stages: list[_Stage] = []
        self._stages.append(self._stage(first, stream))
        self._functions, self._factories = dict(first.functions), set(first.mentions.factories)
        self._lock = threading.Lock()
        texts = (
            self.name,
            *(source.text for source in first.sources),
            *([str(sum(map(len, stream)))] if self._data else ()),
        )
        self.code = sha256("\0".join(texts).encode()).hexdigest()
        """Equal for functions with the same source, whatever their variables hold."""

    @property
    def captured(self) -> Capture:
        """The function and its variables as they were sent, without any call's arguments."""
        return self._stages[0].capture

    def _stage(self, captured: Capture, stream: Sequence[bytes | InMemory]) -> _Stage:
        packages = captured.packages
        wanted = packages.wanted(self._runtime or NATIVE, self._cause) if packages.is_native else None
        if wanted is None and (captured.has_arrays or any(stage.wanted for stage in self._stages)):
            wanted = self._for_arrays()
        return _Stage(captured, stream, packages.uploads(), wanted)

    def _for_arrays(self) -> Wanted | None:
        """Values of numpy are sent in a form that both runtimes read, so the plan can still choose between them."""
        versions = (("numpy", sys.modules["numpy"].__version__),)
        return Wanted(NATIVE, frozenset(("numpy",)), versions, is_optional=True) if self._runtime is None else None

    def wanted(self, item: bytes | None) -> Wanted | None:
        """Return what an encoded call, or else the function alone, asks of an environment. None is for the sandbox."""
        if self._late_wanted is not None:
            return self._late_wanted
        if item is None or item[0]:
            return self._stages[0].wanted
        return self._stages[stages_of(item) - 1].wanted or (self._for_arrays() if item[1] else None)

    def successor_after(self, error: Exception | None) -> "Function | None":
        """Return the function with which to repeat a call that has raised this in the sandbox, if any."""
        wanted = wanted_after(error, self._stages[-1].capture.packages)
        return self.natively(wanted) if wanted and self._runtime is None and self._late_wanted is None else None

    def natively(self, wanted: Wanted) -> "Function":
        """Return a copy that runs the same encoded calls in an environment."""
        native = copy(self)
        vars(native).update(
            _late_wanted=wanted, successor=None, _has_arrays=True, _has_diagnostics=True
        )  # later calls may bring the first
        return native

    def route(
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any] | None = None, seeds: Seeds | None = None
    ) -> tuple["Function", bytes]:
        """Like `encode`, but a call that the sandbox cannot run goes to another `Function`. Return that one too."""
        try:
            if self._runtime is None:
                self._require_no_numpy(args, kwargs or {})
            return self, self.encode(args, kwargs, seeds)
        except NeedsNative as need:
            if self._runtime is not None:
                raise
            cause = need.detail
        if self._native is None:
            native = copy(self)
            vars(native).update(_runtime=NATIVE, _cause=cause, _has_encoded=False)
            native._capture_function()  # noqa: SLF001 - of this class
            self._native = native
        return self._native, self._native.encode(args, kwargs, seeds)

    def _require_no_numpy(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> None:
        function: Any = self._function
        if isinstance(function, functools.partial):
            function, args, kwargs = function.func, (*function.args, *args), {**function.keywords, **kwargs}
        if not (self._has_arrays or any(type(each).__name__ == "ndarray" for each in (*args, *kwargs.values()))):
            return
        if inspect.isfunction(function) and function in self._stages[0].capture.functions.values():
            given = dict(zip(function.__code__.co_varnames[: function.__code__.co_argcount], args, strict=False))
            with suppress(ValueError):  # a variable that is not yet assigned
                given |= inspect.getclosurevars(function).nonlocals
            if array := array_among({**given, **kwargs}, definition_of(function).uses.as_numpy):
                raise NeedsNative(f"{self.name} uses the array {array} as only numpy can")

    def _refuse(self, differences: Sequence[Difference]) -> None:
        if differences and not self.accepts_differences:
            raise differences[0].refusal(self.name)

    def _refuse_generators(self, function: Capture) -> None:
        """Each of many calls would begin with the same copy of them."""
        for label, value in () if self.accepts_differences else function.generators():
            detail = f"holds a {type(value).__name__}, which would give the same values in each task"
            raise Difference(detail, "make it inside the function, as by random.Random(item)").refusal(label)

    @functools.cached_property
    def _writes_to_variables(self) -> bool:
        """Whether the code is seen to change the content of a global variable, or of one in a closure."""
        for function in self._stages[0].capture.functions.values():
            code = function.__code__
            outer = {*code.co_freevars, *function.__globals__.keys() & code.co_names} - {*code.co_varnames}
            if outer & definition_of(function).uses.mentions.written:
                return True
        return False

    @functools.cached_property
    def fingerprint(self) -> str:
        """A name that changes with the function's code, constants, packages and files."""
        return self.batch([]).program.fingerprint()

    def encode(
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any] | None = None, seeds: Seeds | None = None
    ) -> bytes:
        """Return one call as an item for `batch`. Raises Refused.

        Another process gets the same bytes if it encodes the same calls in the same order, apart from the `seeds`.
        """
        self._refuse(self.captured.differences)
        call, label = (args, dict(kwargs or {})), f"an argument of {self.name}"
        if self._calls == "some":
            with self._lock:
                if self._has_encoded:
                    self._refuse_generators(self.captured)
                else:
                    self._stages[0].capture.streams[0].watch()
                self._has_encoded = True
        arguments = *args, *call[1].values()
        apart = [e for e in arguments if type(e) not in _SCALARS or sys.getsizeof(e) >= LARGE_BYTES]
        generators = self.captured.generators() if self._is_called_once else []
        if not apart:
            note_sent(value for _, value in generators)
            return pickle.dumps(call, PROTOCOL) + (seeds.take(self.drawn_from) if seeds else b"")
        with self._lock:
            last, whole = self._stages[-1].capture, list(call)
            item = capture(whole, label, last, is_item=not self._is_called_once, apart=apart)
            self._refuse(item.differences)
            generators += item.generators()
            self._has_arrays |= item.has_arrays
            self._has_diagnostics |= item.has_diagnostics
            self._has_structs |= item.has_structs()
            self.drawn_from = max(self.drawn_from, _drawn_from(item), key=len)
            if self._is_called_once:  # in a stage, so that the result can refer to the arguments
                item = capture(whole, label, self._add_stage(item), is_item=True)
            elif item.classes or item.packages.modules != last.packages.modules:
                stage = capture(tuple(item.classes.values()), label, last, named=item.mentions)
                stage.packages = item.packages
                item = capture(whole, label, self._add_stage(stage), is_item=True, apart=apart)
            note_sent(value for _, value in generators)
            self._functions |= item.functions
            self._factories |= item.mentions.factories
            stream = item.take(is_inline=self._is_channel)  # a channel's files are fixed when it opens
            encoded = bytes((0, item.has_arrays)) + len(self._stages).to_bytes(3) + pickled(named_stream(stream))
            encoded += seeds.take(self.drawn_from) if seeds else b""
            values = {each.digest: each for each in stream if isinstance(each, InMemory)}
            earlier, self._latest_values = self._latest_values, set(values)
        if not values:
            return encoded
        large = LargeItem(encoded)
        large.values, large.new_bytes = list(values.values()), sum(values[key].size for key in values.keys() - earlier)
        return large

    def _add_stage(self, stage: Capture) -> Capture:
        objects = stage.keep_objects()
        if not self._is_called_once:
            objects.watch()
        self._functions |= stage.functions
        self._stages.append(self._stage(stage, stage.take(may_borrow=self._is_called_once)))
        return stage

    def _variables(self, last: _Stage) -> dict[str, str]:
        packages = last.capture.packages
        variables = {"PYTHONPATH": f"/{FOLDER}"} if packages.modules else {}
        if self.accepts_differences:
            variables["HOME"] = HOME
        if self._places and self._places.has_absolute:
            variables["EDGORA_ABSOLUTE_PATHS"] = "1"
        ahead = [
            *packages.imported,
            *(name for name in self._first_imports if re.split("[.:]", name)[0] in packages.modules),
        ]
        # Imports that are made ahead would see neither the task's files, nor a variable that the function sets.
        is_native = packages.is_native or self._late_wanted
        if ahead and not (is_native or self.files or last.capture.mentions.has_name("environ", "putenv")):
            variables[IMPORTS] = " ".join(ahead)
        return variables

    def _with_known_uploads(self, program: Program) -> Program:
        """Use the last task's uploads where sizes and times are the same, so that a map reads its files only once."""
        program = program.with_files(lambda file: next(filter(file.is_listed_like, self._uploads), file))
        self._uploads = program.files
        return program

    def batch(
        self,
        items: Sequence[bytes],
        *,
        stop_after_fuel: int | None = None,
        stop_after_bytes: int | None = None,
        is_resident: bool = False,
        has_run: bool = False,
        **limits: Any,
    ) -> Batch:
        """Return the task that makes these calls. `limits` are those of a `Program`.

        stop_after_fuel, stop_after_bytes: The task leaves the remaining calls out once it has used or written so much.
        is_resident: The program makes none of these calls, but waits for such as these in a channel.
        has_run: It is only to read a result, whatever has become of the user's files.
        """
        stages = self._stages[: max(map(stages_of, items), default=1)]
        wanted = self._late_wanted or stages[-1].wanted or next(filter(None, map(self.wanted, items)), None)
        calls, is_native = len(items), wanted is not None
        names = [*_PARTS, "science", "timings"] if is_native else [*_PARTS]
        if self._has_arrays or is_resident:  # a later call of a channel may bring the first array
            names += "arrays", "scalars", "rare_scalars"
        if self._has_diagnostics or is_resident:  # or the first logger
            names.append("diagnostics")
        if is_resident:
            names, items = [*names, "effects" if self.offload_choices else "channel", "lasting", "states"], []
        elif calls > 1:
            names += "packs", "states"
        if is_native and not is_resident:
            names.append("prints")
        common = [each for stage in stages for each in stage.stream if isinstance(each, InMemory)]
        own = [item.values for item in items if isinstance(item, LargeItem)]
        pieces = (*(each for stage in stages for each in stage.stream if isinstance(each, bytes)), *items)
        if is_resident or common or own or any(b"guest.classes" in each for each in pieces):  # as a pickle names it
            names.append("classes")
        if any(b"guest.states" in each for each in pieces) or common or own:
            names.append("states")
        if self.offload_choices or not self.accepts_differences:
            names += ["watch"] if is_native else ["watch", "sql_time"]
        choices = dict(self._places.choices) if self._places else {}
        # Without calls it only gives a map its name, which must stay the same while the outputs fill.
        has_outputs = "outputs" in choices and bool(items) and not has_run
        if self._places and has_outputs:
            choices = self._places.choices_with_stand_ins()
            names.append("outputs")
        if common or own or choices:
            names.append("files")
        if is_resident and self.offload_choices:
            choices["offload"] = self.offload_choices
        if zone := zone_settings(is_native=is_native) if items or is_resident else {}:
            names.append("zone")
        choices |= {"caller": self._settings} | zone | ({"optimize": sys.flags.optimize} if sys.flags.optimize else {})
        if self._is_called_once and self.drawn_from:
            choices["has seeds"] = True
        if self._has_structs and (items or is_resident):
            choices["has structs"] = True
        if self._unpickle:
            choices["unpickle"] = True
        if is_native and not _has_pyarrow():
            choices["lacks pyarrow"] = True
        parts = {name: part(name, is_native=is_native) for name in names}
        stop_ns = ceil_div(stop_after_fuel or 0, _FUEL_PER_NS)
        given = (
            parts,
            [named_stream(stage.stream) for stage in stages],
            list(map(bytes, items)),
            stop_ns,
            stop_after_bytes or 0,
            calls > 1 and (has_outputs or self._writes_to_variables),  # a call that was made again would append twice
            choices,
        )
        packages = stages[-1].capture.packages.modules
        variables, uploads = self._variables(stages[-1]), stages[-1].uploads
        if self._late_wanted:
            uploads = stages[-1].capture.packages.natively().uploads()
        if zone and IMPORTS in variables:  # a library may keep what it finds of the zone when it is imported
            variables[IMPORTS] = f"{ZONE_MODULE} {variables[IMPORTS]}"
            uploads = [*uploads, _zone_module(repr(zone["zone"]))]
        program: Program = _FunctionProgram(
            boot_script(),
            pickled(part("calls", is_native=is_native), given),
            env=variables,
            files=self._places.files if self._places and not has_run else (),
            name=self.name,
            runtime=PYTHON,
            **limits,
        )
        if self._places and not has_run:
            program = self._with_known_uploads(program)
        if self._places and has_outputs:
            for content, paths in (STAND_IN, self._places.outputs.stand_ins), (b"", self._places.outputs.empty_files):
                program.attach([LocalFile.of_bytes(content)] if paths else [], paths)
        values = [*common, *(value for each in own for value in each)]
        room = MAX_FILES - len(program.files) - len(uploads)
        program.attach([*uploads, *(uploads_of(values, room) if values else ())])
        program.loaded_bytes = sum(map(len, common)) + min((sum(map(len, each)) for each in own), default=0)
        program.entropy = fresh_entropy()  # a channel sends its start to the executor and to the checkers
        program.start_fuel = import_fuel(stages[-1].uploads)
        program.lineage = f"{self.code}/{1 if wanted else len(items).bit_length()}"
        if wanted is not None:
            program.run_natively(wanted)
        classes = {key: kind for stage in stages for key, kind in stage.capture.classes.items()}
        return Batch(
            program,
            calls,
            Sent(
                classes,
                self._functions,
                stages[-1].capture.streams,
                self._factories,
                frozenset(packages),
                wanted is not None,
                stages[-1].capture.handed,
                self._unpickle,
                bool(self.offload_choices),
            ),
            self._has_arrays,
            self._places,
            None if self.accepts_differences else self.lookups,
            items,
            is_resident,
        )

    def lookups(self, items: Sequence[bytes]) -> Lookups:
        """Return what the findings of these calls are compared with."""
        code = [each for stage in self._stages for each in stage.stream if isinstance(each, bytes)]
        code += [source.text.encode() for source in self.captured.sources]  # a large function travels as a file
        places = self._places or Places((), ())
        return Lookups([*code, *items], places.sent, places.start, outputs=places.output_places)


def _drawn_from(captured: Capture) -> tuple[str, ...]:
    return GENERATORS if captured.packages.modules else GENERATORS[: captured.may_draw()]


@functools.lru_cache(maxsize=4)
def _zone_module(zone: str) -> LocalFile:
    """Return the upload of a module whose import starts `guest.zone`."""
    return LocalFile.pack({f"{FOLDER}/{ZONE_MODULE}.py": module_text("zone") + f"start({zone}, '')".encode()})


@functools.cache
def _has_pyarrow() -> bool:
    return find_spec("pyarrow") is not None


def runtime_for(runtime: str | None, cores: object) -> str | None:
    """Return where a function runs that asks for so many cores. Raises Refused."""
    if cores is None or checked_cores(cores) == 1:
        return runtime
    if runtime == SANDBOX:
        raise NeedsNative(f"cores is {cores}, and the sandbox has one thread", "cores")
    return runtime or NATIVE
