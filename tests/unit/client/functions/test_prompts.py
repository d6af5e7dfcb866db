"""Functions that have no file: at the prompt, after `-c`, from standard input, and in IPython."""

import os
import platform
import pty
import subprocess
import sys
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


def python(*args, **options) -> str:
    env = os.environ | {"PYTHONPATH": str(Path(__file__).parent), "TERM": "dumb", "PYTHONUNBUFFERED": ""}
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
def test_at_the_prompt(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))  # for the history
    keyboard, terminal = pty.openpty()
    os.write(keyboard, f"{SESSION}exit()\n".encode())
    python("-q", stdin=terminal, stdout=terminal)
    os.close(terminal)
    screen = b""
    with open(keyboard, "rb", buffering=0) as output, pytest.raises(OSError):  # noqa: PT012 - a terminal ends so
        while chunk := output.read(4096):
            screen += chunk
        raise OSError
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
