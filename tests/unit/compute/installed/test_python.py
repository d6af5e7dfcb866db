"""The runtime `python` runs scripts as CPython does, and every server gets the same from them."""

import contextlib
import io
import pickle
import subprocess
import sys
import zipfile
from dataclasses import dataclass
from textwrap import dedent

import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.compute.limits import Limits
from edgora.compute.sandbox import Sandbox
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import Extent, InputFile, ProgramInput, ProgramOutput
from edgora.wire.tasks.module import inspect, module_digest
from edgora.wire.tasks.runtimes import PYTHON, PYTHON_PAGES
from support.runtimes.python_runtime import FOLDER, INSTALL_S, python_offered
from support.samples.varied_functions import PORTABLE_SCRIPTS, SCRIPTS

pytestmark = pytest.mark.timeout(INSTALL_S)

BUILD = (1, "1a2e95fa214613dbce432059a1ccf86bce7cd174e1382f4d869178ab53b0670b")
"""The revision and the digest. A change of the digest after a release needs a higher revision."""
LACKING = """bz2 ctypes curses ensurepip fcntl grp idlelib lzma mmap msvcrt nt pty pwd readline resource ssl syslog
termios tkinter tty turtle turtledemo venv winreg winsound"""
"""The modules that limits.md lists, and those of other systems."""


@dataclass
class Held:
    content: bytes

    @property
    def size(self):
        return len(self.content)

    def read(self, offset, count):
        return self.content[offset : offset + count]


@pytest.fixture(scope="module")
def build():
    with python_offered() as installed:
        yield installed


@pytest.fixture(scope="module")
def launch(build):
    sandbox = Sandbox()

    def launches(*argv, files=None, pages=PYTHON_PAGES + 512, module=b"", **more):
        sources = [Held(dedent(text).encode() if isinstance(text, str) else text) for text in (files or {}).values()]
        paths = tuple(InputFile(path, Extent(i, 0, sources[i].size)) for i, path in enumerate(files or ()))
        plaintext = ProgramInput(("task", *argv), files=paths, **more).pack()
        limits = Limits(10**11, pages, 2**22, 3_600_000)
        return sandbox.run(None, plaintext, limits, digest=module_digest(module), runtime=PYTHON, files=sources)

    return launches


@pytest.fixture(scope="module")
def printed(launch):
    def prints(source, **more):
        return stdout_of(launch("-c", dedent(source), **more))

    return prints


def stdout_of(result):
    assert result.code is ResultCode.OK, (result.reason, result.log.stderr.decode())
    return ProgramOutput.unpack(result.output).stdout.decode().strip()


def zipped(**members):
    with zipfile.ZipFile(buffer := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
        for name, text in members.items():
            archive.writestr(f"{name}.py", text)
    return buffer.getvalue()


def test_every_machine_builds_the_same_bytes_and_clients_allow_for_their_memory(build):
    assert (build.revision, build.digest.hex()) == BUILD
    wasm = (FOLDER / PYTHON / f"{build.digest.hex()}.wasm").read_bytes()
    assert inspect(wasm, PYTHON).memory_pages <= PYTHON_PAGES


def test_a_script_gets_its_arguments_input_and_files_and_leaves_only_what_it_wrote(launch):
    main = """
        import os, sys, helper
        from pathlib import Path
        print(__name__, sys.argv, dict(os.environ), input(), helper.X, (Path(__file__).parent / "data.txt").read_text())
        Path("out").mkdir()
        left_open = open("out/é.txt", "w")
        left_open.write("ü")
    """
    files = {"app/main.py": main, "app/helper.py": "X = 7", "app/data.txt": "größe"}
    result = launch("app/main.py", "a b", "", files=files, env=("A=b=c",), stdin=b"line\nmore")
    assert stdout_of(result) == "__main__ ['app/main.py', 'a b', ''] {'A': 'b=c'} line 7 größe"
    assert [(f.path, f.content) for f in ProgramOutput.unpack(result.output).files] == [("out/é.txt", "ü".encode())]


@pytest.mark.parametrize(
    ("argv", "files", "env"),
    [
        (["s.py"], {"s.py": b"\xef\xbb\xbfprint('\xc3\xa9')\r\n"}, ()),
        (["s.py"], {"s.py": b"# coding: latin-1\nprint('\xe9')"}, ()),
        (["app"], {"app/__main__.py": "import a", "app/a.py": "print('é')"}, ()),
        (["a.pyz"], {"a.pyz": zipped(__main__="import a", a="print('é')")}, ()),
        (["-m", "p.m"], {"p/__init__.py": "", "p/m.py": "from . import n", "p/n.py": "print('é')"}, ()),
        (["-c", "import a"], {"lib.zip": zipped(a="print('é')")}, ("PYTHONPATH=lib.zip",)),
        (["s.py"], {"s.py": "import statistics", "statistics.py": "print('é')"}, ()),
        (["-c", "import atexit; atexit.register(print, 'é')"], {}, ()),
        (["-c", "import os\nos.path.exists('a'); open('a.py', 'w').write('print(chr(233))')\nimport a"], {}, ()),
        (["-c", "try: import a\nexcept ImportError: open('a.py', 'w').write('print(chr(233))')\nimport a"], {}, ()),
    ],
)
def test_code_is_found_where_cpython_finds_it(launch, argv, files, env):
    assert stdout_of(launch(*argv, files=files, env=env)) == "é"


def test_an_archive_that_was_left_open_is_whole(launch):
    result = launch("-c", "import zipfile\nz = zipfile.ZipFile('z.zip', 'w')\nz.writestr('a', 'b')")
    assert zipfile.ZipFile(io.BytesIO(ProgramOutput.unpack(result.output).files[0].content)).read("a") == b"b"


@pytest.mark.parametrize(
    ("argv", "status", "said"),
    [
        (["-c", "raise SystemExit(3)"], 3, ""),
        (["-c", "import sys; sys.exit('no good')"], 1, "no good\n"),
        (["-c", "def f(:"], 1, "SyntaxError"),
        (["missing.py"], 2, "can't open file '/missing.py'"),
        (["-m", "missing"], 1, "No module named missing"),
        (["-c", "import socket; socket.create_connection(('localhost', 1))"], 1, "Not supported"),
        (["-c", "import threading; threading.Thread().start()"], 1, "can't start new thread"),
        (["-c", "import subprocess; subprocess.run('ls')"], 1, "does not support processes"),
    ],
)
def test_a_failure_has_its_status_and_its_cause(launch, argv, status, said):
    result = launch(*argv)
    assert (result.code, ProgramOutput.unpack(result.output).exit_status) == (ResultCode.TRAP, status)
    assert said in result.log.stderr.decode()


def test_a_traceback_has_the_lines_of_the_script_and_the_library_and_none_of_the_runtime(launch):
    lines = launch("-c", "import json\njson.loads('x')").log.stderr.decode().splitlines()
    assert lines[:3] == [
        "Traceback (most recent call last):",
        '  File "task", line 2, in <module>',
        "    json.loads('x')",
    ]
    assert "    return _default_decoder.decode(s)" in lines
    assert lines[-1].startswith("json.decoder.JSONDecodeError: Expecting value")


def test_deep_recursion_works_or_raises_and_never_traps(printed):
    source = """
        import functools, json, pickle, sys
        through_c = functools.cache(lambda n: n and 1 + through_c(n - 1))
        print(through_c(950))
        class Node:
            def __init__(self, next): self.next = next
        for link in (Node, lambda x: (x,), lambda x: {1: x}, lambda x: [x]):
            chain = None
            for _ in range(40_000): chain = link(chain)
        sys.setrecursionlimit(10**6)
        plain = lambda n: n and 1 + plain(n - 1)
        print(plain(50_000))
        deep = (lambda: through_c(10**5), lambda: json.loads("[" * 10**5), lambda: pickle.dumps(chain), lambda: chain == [chain])
        for call in deep:
            try: call()
            except RecursionError: print("raised")
    """
    assert printed(source).split() == ["950", "50000", *["raised"] * 4]


@pytest.mark.parametrize("source", ["bytearray(10**9)", "x = None\nwhile True: x = [x, 'a' * 300 + str(id(x))]"])
def test_a_script_that_runs_out_of_memory_is_told_so(launch, source):
    result = launch("-c", source, pages=PYTHON_PAGES)
    assert result.code is ResultCode.MEMORY
    assert result.log.stderr.decode().splitlines()[-1] == "MemoryError"


def test_asyncio_and_timeouts_wait_in_virtual_time(printed):
    source = """
        import asyncio, select, threading, time
        async def main(): await asyncio.gather(asyncio.sleep(500), asyncio.sleep(300))
        asyncio.run(main()); threading.Event().wait(20); select.select([], [], [], 3)
        print(round(time.monotonic()))
    """
    assert printed(source) == "523"


def test_the_standard_library_can_be_imported(printed):
    source = """
        import importlib, sys
        for name in sorted(sys.stdlib_module_names - {"antigravity", "this"}):
            try: name.startswith("_") or importlib.import_module(name)
            except ImportError: print(name)
    """
    assert printed(source).split() == LACKING.split()


def test_a_task_sees_nothing_of_the_one_before_and_has_randomness_of_its_own(printed):
    printed("import builtins, json, os; builtins.left = json.left = os.environ['left'] = '1'; open('/tmp/left', 'w')")
    source = "import json, os; print('left' in [*dir(__builtins__), *dir(json), *os.environ, *os.listdir('/tmp')])"
    assert printed(source) == "False"
    draws = [printed("import random; print(random.random())", stdin=seed) for seed in (b"1", b"2", b"1")]
    assert draws[0] == draws[2] != draws[1]


@pytest.mark.usefixtures("build")
@pytest.mark.parametrize("script", ["app/main.py", "{}/app/main.py"])
def test_the_command_line_tries_a_script_with_the_folder_that_it_is_in(script, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "app").mkdir()
    (tmp_path / "app" / "main.py").write_text("import helper")
    (tmp_path / "app" / "helper.py").write_text("print(__file__)")
    ended = CliRunner().invoke(app, ["kernel", "check", script.format(tmp_path), "--file", "app", "--out", "printed"])
    assert ended.exit_code == 0, ended.output
    assert (tmp_path / "printed").read_text() == "/app/helper.py\n"


def test_an_offer_that_names_a_module_is_not_run(launch):
    assert launch("-c", "pass", module=b"\0asm").code is ResultCode.BAD_MODULE


OTHER_SERVER = """
import pickle, sys
from edgora.compute.limits import Limits
from edgora.compute.sandbox import Sandbox
from edgora.wire.tasks.inputs import ProgramInput
from edgora.wire.tasks.module import module_digest
sandbox, limits = Sandbox(), Limits(2 * 10**11, 2048, 2**20, 3_600_000)
runs = [
    sandbox.run(None, ProgramInput(("task", "-c", script)).pack(), limits, digest=module_digest(b""), runtime="python")
    for script in pickle.load(sys.stdin.buffer)
]
pickle.dump([(run.output, run.fuel_used, run.trace) for run in runs], sys.stdout.buffer)
"""


@pytest.mark.slow
def test_two_servers_agree_on_two_hundred_functions_in_any_order_and_with_cpython(launch):
    assert len(set(SCRIPTS)) == 200
    here = [launch("-c", script) for script in SCRIPTS]
    other = subprocess.run(
        [sys.executable, "-c", OTHER_SERVER], input=pickle.dumps(SCRIPTS[::-1]), stdout=subprocess.PIPE, check=True
    )
    assert [(run.output, run.fuel_used, run.trace) for run in here] == pickle.loads(other.stdout)[::-1]
    assert len({run.trace for run in here}) == 200
    outputs = [stdout_of(run) for run in here]
    for script, output in zip(PORTABLE_SCRIPTS, outputs, strict=False):
        with contextlib.redirect_stdout(io.StringIO()) as native:
            exec(script, {"__name__": "__main__"})
        assert output == native.getvalue().strip(), script
