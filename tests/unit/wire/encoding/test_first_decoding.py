"""Two threads may be the first to decode a type."""

import ast
import builtins
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[4]
PROGRAM = """
import dataclasses, threading, typing
import msgspec
from edgora.wire.encoding.codec import decoder
from edgora.reading.text import parse_json

def overtaken():
    "msgspec calls this while it fills the table of Outer. The other thread gets the time to read that."
    if other.ident is None:
        other.start()
        other.join(0.1)
    return int

def from_json():
    found.append(parse_json(msgspec.json.encode(value), Outer, "it", "it"))

def from_msgpack():
    found.append(decoder(Outer).decode(msgspec.msgpack.encode(value)))

for base, made in (object, dataclasses.dataclass), (msgspec.Struct, lambda c: c), (typing.NamedTuple, lambda c: c):
    @made
    class Inner(base):
        x: "overtaken()"

    @made
    class Outer(base):
        inner: Inner
        y: int

    found, value, other = [], Outer(Inner(1), 2), threading.Thread(target=from_json)
    from_msgpack()
    other.join()
    assert found == [value, value]
"""


def test_the_second_thread_does_not_crash_the_process():
    subprocess.run([sys.executable, "-c", PROGRAM], check=True)


def unprepared(source):
    """The types with a class of ours that are given to msgspec as they are."""
    for call in ast.walk(ast.parse(source)):
        if isinstance(call, ast.Call) and (name := ast.unparse(call.func)).startswith("msgspec."):
            by_place = {"Decoder": call.args[:1], "convert": call.args[1:2]}.get(name.rpartition(".")[2], [])
            for kind in (*by_place, *(given.value for given in call.keywords if given.arg == "type")):
                names = {each.id for each in ast.walk(kind) if isinstance(each, ast.Name)}
                if "prepared" not in names and names - {"Any", *dir(builtins)}:
                    yield kind


def test_every_type_is_prepared():
    """One place that is not can begin a table which the others then take for whole."""
    sources = {path: path.read_text() for path in ROOT.glob("*/edgora/**/*.py")}
    del sources[ROOT / "services/edgora/foundation/decoding.py"]
    decoding = {path: text for path, text in sources.items() if re.search(r"msgspec\.(\w+\.[dD]ecode|convert)", text)}
    assert decoding
    assert [f"{path}:{kind.lineno}" for path, text in decoding.items() for kind in unprepared(text)] == []
