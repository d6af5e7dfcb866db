"""Loads a function, calls it for each item, and writes the answer. Run `make artifacts` after a change."""

import io
import json
import marshal
import os
import pickle
import sys
import time
import zlib
from importlib.util import MAGIC_NUMBER
from types import CellType, CodeType, CoroutineType, FunctionType, ModuleType
from typing import Any

GUEST = "edgora.client.functions.guest."
ZONE_MODULE = "_edgora_zone"
"""The part `zone` has this name if it was started before the imports that a server makes ahead."""
PLAIN = frozenset((float, str, bool, type(None)))
OUT_OF_MEMORY = 12
"""The exit status after a MemoryError. Every engine then certifies a refusal of memory, and the client allows more."""
parts: dict[str, tuple[bytes, bytes, bytes]] = {}
"""The other files of the guest, each as a `guest_code.Part`."""
made: dict[int, Any] = {}
"""The caller's modules, functions, cells, classes and sets, by their numbers. Those of one item are negative."""
loaders: list[Any] = []
"""The unpickler of each stream before the items, or else its objects by their numbers."""
streams: list[list[bytes | str]] = []
"""What is loaded before the items: pickles, each in pieces that are bytes or the paths of files."""
choices: dict[str, Any] = {}
"""What the caller has chosen for results and files, and what follows from its task."""
loaded: list[Any] = []
"""The value of each stream. The first is the function, or what its loading has raised."""
kept_data: list[object] = []
"""Arguments of many items, which came with the function."""
referred: list[Any] = []
"""The objects of these streams that the latest item has among its arguments."""
indexes: dict[str, dict[int, Any]] = {"keys": {}, "places": {}}
"""For results: what was loaded, by its id. Each is filled when it is first needed."""
compiled: dict[Any, CodeType] = {}
when_loaded: list[tuple[Any, str, Any]] = []
forbidden_changes: list[Any] = []
"""For `states.forbid_changes`."""
watchers: list[Any] = []
"""The `watch.Watcher`, unless the caller accepts differences."""
blobs: list[bytes] = []
"""The binary data of the answer, in the order in which its JSON mentions them."""


class Printed(io.BytesIO):
    """Keeps what a call prints. A copy goes to the real standard error, whose end outlasts a limit or a crash.

    There each line ends with the byte 1F, and a part of a line with 1E, so that the caller can tell the copy.
    """

    copied = copies = 0

    def flush(self) -> None:
        # A write costs the sandbox more than a print, so of a flood the last lines may be lost.
        least = 1 if self.copies < 1000 or "science" in parts else 1024
        if (end := self.tell()) - self.copied >= least:
            self.seek(max(self.copied, end - 2**14))
            text = self.read().replace(b"\n", b"\x1f\n")
            os.write(2, text if text.endswith(b"\n") else text + b"\x1e\n")
            self.copied, self.copies = end, self.copies + 1


out, err = Printed(), Printed()
stdout, stderr = (
    io.TextIOWrapper(kept, "utf-8", "backslashreplace", line_buffering=True, write_through=True) for kept in (out, err)
)
real_stdout = sys.stdout
Answer = tuple[str, list[bytes], int | None, list[str], list[Any], int]
"""Of one call: its JSON and binary data, an exit status if it has raised, its prints, its findings, and the size of all."""
to_json = json.JSONEncoder(separators=(",", ":")).encode


def part(name: str) -> Any:
    if GUEST + name not in sys.modules:
        sys.modules[GUEST + name] = new = ModuleType(GUEST + name)
        source, magic, code = parts[name]
        if magic == MAGIC_NUMBER:
            exec(marshal.loads(zlib.decompress(code)), vars(new))  # noqa: S102, S302 - our own code
        else:
            exec(compile(zlib.decompress(source), f"<edgora {name}>", "exec", dont_inherit=True), vars(new))  # noqa: S102
    return sys.modules[GUEST + name]


def known(key: int) -> Any:
    return made[key]


def objects_of(stream: int) -> Any:
    if type(loaders[stream]) is Loader:
        loaders[stream] = loaders[stream].memo.copy()
    return loaders[stream]


def same(value: object) -> object:
    return value


def keep(*data: object) -> None:
    kept_data.extend(data)


def array(*fields: Any) -> Any:
    for name in ("values", "science") if "science" in parts else ("scalars", "arrays"):  # the second imports the first
        maker = part(name)
    return maker.array(*fields)


def set_numpy(errors: dict[str, str], printing: dict[str, Any]) -> None:
    if "science" in parts:
        library("numpy").seterr(**errors)
        library("numpy").set_printoptions(**printing)
    else:
        part("scalars").settings.update(errors, **printing)


def library(name: str) -> ModuleType:
    __import__(name)
    return sys.modules[name]


def module(key: int, name: str, attributes: dict[str, Any], is_listed: int) -> Any:
    if key not in made:
        made[key] = ModuleType(name)
        if is_listed:
            sys.modules[name] = made[key]
        # C code that imports, such as strftime, looks for `__builtins__` among its caller's globals.
        vars(made[key]).update(attributes, __builtins__=vars(sys.modules["builtins"]))
    return made[key]


def record(*finding: str) -> None:
    for watcher in watchers:
        watcher.record(*finding)


def emulation() -> Any:
    settings = {**choices["caller"], "optimize": choices.get("optimize", 0)}
    part("emulation").start(settings, record)
    return part("emulation")


def code_in(text: str, filename: str, name: str, flags: int) -> CodeType:
    """Return the outermost code of this name. Of several it is the last: defaults are compiled before their function."""
    if any(word in text for word in choices.get("caller", {}).get("words", ())):
        level = [emulation().compiled(text, filename, flags)]
    else:
        level = [compile(text, filename, "exec", flags, dont_inherit=True, optimize=choices.get("optimize", -1))]
    while level := [inner for code in level for inner in code.co_consts if type(inner) is CodeType]:
        for code in reversed(level):
            if code.co_name == name:
                return code
    raise SyntaxError(f"{name} is not defined")


def moved(code: CodeType, lines: int) -> CodeType:
    constants = tuple(moved(inner, lines) if type(inner) is CodeType else inner for inner in code.co_consts)
    return code.replace(co_firstlineno=code.co_firstlineno + lines, co_consts=constants)


def function(key: int, home: ModuleType, source: Any, cells: dict[str, int]) -> Any:
    if source not in compiled:
        code = code_in(*source[:4])
        compiled[source] = moved(code, source[4] - code.co_firstlineno)
    code = compiled[source]
    closure = tuple(made.setdefault(cells[name], CellType()) for name in code.co_freevars)
    return made.setdefault(key, FunctionType(code, vars(home), None, None, closure or None))


def fill(target: FunctionType, state: Any) -> None:
    variables, contents, attributes = state
    target.__globals__.update(variables)
    for key, value in contents.items():
        made.setdefault(key, CellType()).cell_contents = value
    for name, value in attributes.items():
        setattr(target, name, value)


class Loader(pickle.Unpickler):
    def find_class(self, home: str, name: str) -> Any:
        return getattr(part(home[len(GUEST) :]), name) if home.startswith(GUEST) else super().find_class(home, name)

    def persistent_load(self, pid: Any) -> Any:
        key, members = pid
        if type(members) is int:
            referred.append(objects_of(key)[members])
            return referred[-1]
        if key is None:
            return None if members is None else frozenset(members)
        made.setdefault(key, set()).update(members)
        return made[key]

    def whole(self) -> Any:
        """Load a value after some of its parts, and then the global variables that it needs."""
        while record := self.load():
            if len(record) == 1:
                (value,) = record
            else:
                setattr(*record)
        return value


def opened(pieces: Any) -> Any:
    return io.BytesIO(pieces[0]) if len(pieces) == 1 else io.BufferedReader(part("files").Joined(pieces))


def load(item: bytes) -> Any:
    if referred:
        referred.clear()
    if item[0]:  # plain data begins as any pickle does
        return pickle.loads(item)  # noqa: S301 - inside the sandbox, from the task's owner
    for key in [key for key in made if key < 0]:
        del made[key]
    with opened(pickle.loads(item[5:])) as file:  # noqa: S301 - as above
        return Loader(file).whole()


def set_clock(unix_ms: int) -> None:
    if "science" not in parts:  # an environment has its own
        time.sleep(max(0, unix_ms / 1000 - time.time()))  # only sets it forward


def seed(item: bytes) -> None:
    """The end of the item is from `calls.seeds.Seeds.take`."""
    seeds = item[-1 - 8 * item[-1] : -1]
    library("random").seed(int.from_bytes(seeds[:8]))
    if seeds[8:] and "science" in parts and library("importlib.util").find_spec("numpy"):
        library("numpy.random").seed(list(seeds[8:]))


def load_function() -> None:
    """Load the function with all that goes with it, in the place of an earlier copy."""
    is_large = bool(made) and any(len(pieces) > 1 or len(pieces[0]) > 2**16 for pieces in streams)
    earlier: Any
    for earlier in (made, loaders, loaded, kept_data, referred, when_loaded, forbidden_changes, *indexes.values()):
        earlier.clear()
    try:
        for stream in streams:
            with opened(stream) as file:
                loaders.append(Loader(file))
                loaded.append(loaders[-1].whole())
        for variable in when_loaded:
            type.__setattr__(*variable)
    except BaseException as error:
        loaded[:] = [error]
    if is_large:  # a module and its functions refer to each other, so the earlier copies would pile up
        library("gc").collect()


def main() -> None:
    sys.modules[GUEST + "calls"] = sys.modules["__main__"]
    sys.dont_write_bytecode = True
    texts, streams[:], items, stop_ns, stop_bytes, writes, chosen = load(sys.stdin.buffer.read())
    parts.update(texts)
    choices.update(chosen, root=os.getcwd().rstrip("/") + "/")  # noqa: PTH109 - pathlib takes long to import
    if len(items) == 1:  # no later call can change its result, so that needs no copy
        choices["is alone"] = True
    if "has seeds" in choices:
        items[0] += bytes.fromhex(os.environ.pop("EDGORA_SEEDS", ""))
    if "folders" in choices:
        part("files").prepare()
    if "EDGORA_REPEATABLE" not in os.environ:  # the sandbox, where a call runs that only prefers an environment
        parts.pop("science", None)
    set_clock(int(os.environ.get("EDGORA_TIME_MS", "0")))
    if "EDGORA_LOG_BYTES" not in os.environ:  # there is no room for them in the log
        parts.pop("prints", None)
        parts.pop("timings", None)
    if "prints" in parts:
        part("prints")
    if "timings" in parts:
        part("timings").watch_timers()
    if "zone" in choices:
        if (zone := sys.modules.get(ZONE_MODULE)) is None:
            (zone := part("zone")).start(choices["zone"], choices["root"])
        zone.recorders.append(record)
    if "text" in choices["caller"]:
        emulation()
    if "has structs" in choices:
        emulation().use_struct_sizes()
    if "watch" in parts:
        watchers.append(part("watch").Watcher(choices["root"], part))
    sys.stdout, sys.stderr = stdout, stderr
    if len(items) > 1:
        part("packs").Pack(stop_ns, stop_bytes).run(items, writes=writes)
    if "offload" in choices:
        part("effects").serve()
    load_function()
    if "channel" in parts:
        part("channel").serve()
    finish([answer(loaded[0], item) for item in items])


def answer(call: Any, item: bytes) -> Answer:
    data: Any = ()
    printed: Any = ()
    status, timings = None, ""
    try:
        if isinstance(call, BaseException):
            raise call
        args, kwargs = load(item)
        if item[-1] != 46:  # a pickle ends with a full stop
            seed(item)
        if "science" in parts and "is alone" in choices and "channel" not in parts and GUEST + "files" in sys.modules:
            part("files").remove_values()
        for watcher in watchers:
            watcher.listen()
        try:
            value = call(*args, **kwargs)
            if type(value) is CoroutineType:
                value = library("asyncio").run(value)
        finally:
            for watcher in watchers:
                watcher.is_listening = False
        if type(value) is int and value.bit_length() < 64:
            text = str(value)
        elif "timings" in parts:
            text, timings = part("timings").encode_apart(value, lambda each: to_json(part("values").whole(each)))
        else:
            text = to_json(value if type(value) in PLAIN else part("values").whole(value))
    except BaseException as error:
        blobs.clear()
        text, status = to_json(part("errors").failure(error)), OUT_OF_MEMORY * isinstance(error, MemoryError)
    found = watchers[0].findings(text if status is None else "") if watchers else []
    if forbidden_changes:
        found += part("states").made_changes()
    size = len(text) + (len(to_json(found)) if found else 0)
    if blobs:
        data, size = blobs.copy(), size + sum(map(len, blobs))
        blobs.clear()
    if out.tell() or err.tell() or timings:
        printed = [stream.getvalue().decode(errors="replace") for stream in (out, err)] + [timings] * bool(timings)
        size += 0 if "prints" in parts else len(to_json(printed))
        for stream in (out, err):
            stream.copied = stream.truncate(stream.seek(0))
    return text, data, status, printed, found, size


def output_of(answers: list[Answer]) -> tuple[bytes, int]:
    """Return the output and the exit status."""
    pieces, status = pieces_of(answers)
    return b"".join(pieces), status


def pieces_of(answers: list[Answer]) -> tuple[list[bytes], int]:
    errors = {index: each[2] for index, each in enumerate(answers) if each[2] is not None}
    printed = to_json([(index, *each[3]) for index, each in enumerate(answers) if each[3]])
    values = ",".join([each[0] for each in answers])
    found = [(index, each[4]) for index, each in enumerate(answers) if each[4]]
    document = f"[[{values}],{list(errors)},{printed}{',' + to_json(found) if found else ''}]".encode()
    data = [blob for each in answers for blob in each[1]]
    sizes = sum(map(len, data)).to_bytes(4), len(document).to_bytes(4)
    return [*data, document, *sizes], max(errors.values(), default=0)


def finish(answers: list[Answer]) -> None:
    if "folders" in choices:
        part("files").collect()
    for watcher in watchers:
        watcher.return_files()
    real_stdout.flush()
    pieces, status = pieces_of(part("prints").moved_to_log(answers) if "prints" in parts else answers)
    real_stdout.buffer.writelines(pieces)
    real_stdout.flush()
    os._exit(status)  # nobody sees what an orderly end would tidy up


if __name__ == "__main__":
    main()
