"""`edgora demo --serve --scenario NAME` as a process, on free ports. No pytest in here."""

import re
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

EDGORA = Path(sys.executable).parent / "edgora"
_ENDLESS_S = 180
_FREE_PORTS = ("ports.board=0", "ports.api=0", "ports.gateway=0", "ports.allocator=0")


class Served(NamedTuple):
    url: str
    """The board's."""
    urls: list[str]
    """The nodes'."""
    gateway: str


@contextmanager
def served(scenario: str, *settings: str, is_quiet: bool = False) -> Iterator[Served]:
    options = [word for setting in (*_FREE_PORTS, *settings) for word in ("--set", setting)]
    options += ["--rate", "1"] if is_quiet else []
    command = [str(EDGORA), "demo", "--serve", *(["--scenario", scenario] if scenario else []), *options]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        try:
            said = ""
            while not (board := re.search(r"^board: (http://[\d.:]+)", said, re.MULTILINE)):
                line = process.stderr.readline()
                assert line, said
                sys.stderr.write(line)
                said += line
            threading.Thread(target=sys.stderr.writelines, args=(process.stderr,), daemon=True).start()
            (gateway,) = re.findall(r"^gateway: (http://[\d.:]+)", said, re.MULTILINE)
            yield Served(board[1], re.findall(r"^node \d+: (http://\S+)", said, re.MULTILINE), gateway)
        finally:
            process.send_signal(signal.SIGINT)
            try:
                process.wait(_ENDLESS_S)
            except subprocess.TimeoutExpired:
                process.kill()
                raise
