"""Loads a function, calls it for each item, and writes the answer. Every task compiles this file: keep it short."""

import io
import json
import os
import pickle
import sys
import time
from types import CellType, CodeType, CoroutineType, FunctionType, ModuleType
from typing import Any

GUEST = "edgora.client.functions.guest."
PLAIN = frozenset((float, str, bool, type(None)))
OUT_OF_MEMORY = 12
"""The exit status after a MemoryError. Every engine then certifies a refusal of memory, and the client allows more."""
parts: dict[str, str] = {}
made: dict[int, Any] = {}
"""The caller's modules, functions, cells, classes and sets, by their numbers. Those of one item are negative."""
loaders: list[Any] = []
"""The unpickler of each stream before the items, or else its objects by their numbers."""
compiled: dict[Any, CodeType] = {}
when_loaded: list[tuple[Any, str, Any]] = []
blobs: list[bytes] = []
"""The binary data of the answer, in the order in which its JSON mentions them."""
out, err = io.BytesIO(), io.BytesIO()
stdout, stderr = (io.TextIOWrapper(kept, "utf-8", "backslashreplace", write_through=True) for kept in (out, err))
to_json = json.JSONEncoder(separators=(",", ":")).encode


def part(name: str) -> Any:
    if GUEST + name not in sys.modules:
        sys.modules[GUEST + name] = new = ModuleType(GUEST + name)
        exec(compile(parts[name], f"<edgora {name}>", "exec"), vars(new))  # noqa: S102 - our own text
    return sys.modules[GUEST + name]


def known(key: int) -> Any:
    return made[key]


def objects_of(stream: int) -> Any:
    if type(loaders[stream]) is Loader:
        loaders[stream] = loaders[stream].memo.copy()
    return loaders[stream]


def same(value: object) -> object:
    return value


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


def code_in(text: str, filename: str, name: str, flags: int) -> CodeType:
    """Return the outermost code of this name. Of several it is the last: defaults are compiled before their function."""
    level = [compile(text, filename, "exec", flags, dont_inherit=True)]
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
            return objects_of(key)[members]
        if key is None:
            return frozenset(members)
        made.setdefault(key, set()).update(members)
        return made[key]

    def whole(self) -> Any:
        """Load a value, and then the global variables that it needs."""
        value = self.load()
        while variable := self.load():
            setattr(*variable)
        return value


def load(item: bytes) -> Any:
    if item[0]:  # plain data begins as any pickle does
        return pickle.loads(item)  # noqa: S301 - inside the sandbox, from the task's owner
    for key in [key for key in made if key < 0]:
        del made[key]
    return Loader(io.BytesIO(item[5:])).whole()


def set_clock(unix_ms: int) -> None:
    if "science" not in parts:  # an environment has its own
        time.sleep(max(0, unix_ms / 1000 - time.time()))  # only sets it forward


def clock() -> int:
    return time.process_time_ns() if "science" in parts else time.monotonic_ns()  # a process may wait for a processor


def main() -> None:
    sys.modules[GUEST + "calls"] = sys.modules["__main__"]
    sys.dont_write_bytecode = True
    texts, streams, items, stop_ns, stop_bytes = load(sys.stdin.buffer.read())
    parts.update(texts)
    set_clock(int(os.environ.get("EDGORA_TIME_MS", "0")))
    real_stdout = sys.stdout
    sys.stdout, sys.stderr = stdout, stderr
    began_ns = clock() if stop_ns else 0
    try:
        loaders.extend(Loader(io.BytesIO(s) if type(s) is bytes else io.BufferedReader(io.FileIO(s))) for s in streams)
        call, *_ = [loader.whole() for loader in loaders]
        for variable in when_loaded:
            type.__setattr__(*variable)
    except BaseException as error:
        call = error
    if "channel" in parts:
        part("channel").serve(call)
    output, status = answer(call, items, began_ns, stop_ns, stop_bytes)
    real_stdout.flush()
    real_stdout.buffer.write(output)
    real_stdout.flush()
    os._exit(status)  # nobody sees what an orderly end would tidy up


def answer(
    call: Any, items: list[bytes], began_ns: int = 0, stop_ns: int = 0, stop_bytes: int = 0
) -> tuple[bytes, int]:
    """Return the output and the exit status. `call` may be what the loading of the function has raised."""
    values, errors, printed, status = [], [], [], 0
    size, next_check, stride, checked_ns = 0, 0, 1, began_ns
    for index, item in enumerate(items):
        mark = len(blobs)
        try:
            if isinstance(call, BaseException):
                raise call
            args, kwargs = load(item)
            value = call(*args, **kwargs)
            if type(value) is CoroutineType:
                value = library("asyncio").run(value)
            if type(value) is int and value.bit_length() < 64:
                text = str(value)
            else:
                text = to_json(value if type(value) in PLAIN else part("values").whole(value))
        except BaseException as error:
            del blobs[mark:]
            text = to_json(part("errors").failure(error))
            errors.append(index)
            status = OUT_OF_MEMORY if isinstance(error, MemoryError) else status
        values.append(text)
        size += len(text) + sum(map(len, blobs[mark:]))
        if out.tell() or err.tell():
            printed.append(to_json((index, *(stream.getvalue().decode(errors="replace") for stream in (out, err)))))
            size += len(printed[-1])
            for stream in (stdout, stderr):
                stream.seek(0)
                stream.truncate()
        if 0 < stop_bytes <= size:
            break
        if stop_ns and index >= next_check:  # the clock is a call to the host, which costs more than a small item
            now_ns = clock()
            if now_ns - began_ns >= stop_ns:
                break
            stride = min(2 * stride, 16) if now_ns - checked_ns < stop_ns >> 8 else 1
            checked_ns, next_check = now_ns, index + stride
    data, document = b"".join(blobs), f"[[{','.join(values)}],{errors},[{','.join(printed)}]]".encode()
    blobs.clear()
    return b"".join((data, document, len(data).to_bytes(4), len(document).to_bytes(4))), status


if __name__ == "__main__":
    main()
