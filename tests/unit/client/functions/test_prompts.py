"""Functions that have no file: at the prompt, after `-c`, from standard input, and in IPython."""

import os
import platform
import pty
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

SESSION = '''\
from dataclasses import dataclass
import math
from native import call
def step(n):
    return n + 1

old = step
def step(n):
    if n:
        return n - 1
    else:
        return math.isqrt(49)

@dataclass
class Pair:
    a: int
    def total(self):
        return self.a + len("""x
y""")

f, g = lambda: old(10), lambda: step(10)
print("got", call(lambda: (f(), g(), step(0), Pair(1), Pair(1).total())))
'''
EXPECTED = "got (11, 9, 7, Pair(a=1), 4)"


def python(*args, term="dumb", **options) -> str:
    env = os.environ | {"PYTHONPATH": str(Path(__file__).parent), "TERM": term, "PYTHONUNBUFFERED": ""}
    done = subprocess.run([sys.executable, *args], env=env, stderr=subprocess.STDOUT, check=False, **options)
    return (done.stdout or b"").decode()


@pytest.mark.slow
def test_after_dash_c() -> None:
    assert EXPECTED in python("-c", SESSION, "an argument", stdout=subprocess.PIPE)


@pytest.mark.slow
def test_from_a_redirected_file(tmp_path) -> None:
    (tmp_path / "session").write_text(SESSION)
    with (tmp_path / "session").open() as file:
        assert EXPECTED in python(stdin=file, stdout=subprocess.PIPE)


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc says where its buffer is")
def test_from_a_pipe() -> None:
    assert EXPECTED in python("-", input=SESSION.encode(), stdout=subprocess.PIPE)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("args", "term"),
    [(["-q"], "dumb"), (["-q"], "xterm"), (["-m", "code", "-q"], "dumb")],
    ids=["basic", "default", "code.interact"],
)
def test_at_the_prompt(tmp_path, monkeypatch, args, term) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))  # for the history
    monkeypatch.setenv("COLUMNS", "200")
    monkeypatch.setenv("LINES", "50")
    # The default prompt drops what is typed before it shows, and indents again what is not pasted.
    typing = (
        [(rb">>> ", f"\x1b[200~{SESSION}\x1b[201~"), (rb"print", "\r")] if term == "xterm" else [(rb">>> ", SESSION)]
    )
    keyboard, terminal = pty.openpty()
    screen = bytearray()

    def type_and_watch() -> None:
        steps = [*typing, (rb"(?s)(got \(\d|Traceback).*>>> ", "exit()\r")]
        with suppress(OSError):  # a terminal ends so
            while chunk := os.read(keyboard, 4096):
                screen.extend(chunk)
                if steps and re.search(steps[0][0], screen):
                    os.write(keyboard, steps.pop(0)[1].encode())

    with ThreadPoolExecutor() as threads, open(terminal, "rb"):
        threads.submit(type_and_watch)
        python(*args, term=term, stdin=terminal, stdout=terminal)
    os.close(keyboard)
    assert EXPECTED in screen.decode()


@pytest.mark.slow
def test_in_ipython(tmp_path, monkeypatch) -> None:
    pytest.importorskip("IPython", reason="no extra of ours needs it")
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    *cells, last = SESSION.rstrip().split("\n\n")
    definitions, printing = last.split("\n")
    cells += [definitions, f"%time {printing}"]
    program = (
        "from IPython import InteractiveShell\n"
        f"for cell in {cells!r}: InteractiveShell.instance().run_cell(cell, store_history=True)"
    )
    (tmp_path / "notebook.py").write_text(program)
    assert EXPECTED in python(tmp_path / "notebook.py", stdout=subprocess.PIPE)
