"""`edgora up` and `edgora submit` as processes, for tests that use the platform as a person does."""

import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from edgora.adapters.net.loopback import free_port
from edgora.kernels.images import photo

EDGORA = [sys.executable, "-c", "from edgora.cli import main; main()"]


@contextmanager
def platform(folder: Path, log: Path, *more: str) -> Iterator[tuple["subprocess.Popen[bytes]", list[str]]]:
    """`edgora up` with more arguments until the block ends. Yields the process and the nodes' URLs once it names them."""
    with log.open("wb") as out:
        settings = ["--set", "ports.api=0", "--set", f"ports.chain={free_port()}", "--set", "ports.board=0"]
        settings += ["--set", "ports.gateway=0", "--set", "ports.allocator=0"]
        if (folder / "scenario.json").exists():  # a folder keeps the scenario that it was laid out from
            settings[3] = f"ports.chain={json.loads((folder / 'scenario.json').read_bytes())['ports']['chain']}"
        process = subprocess.Popen([*EDGORA, "up", "--folder", str(folder), *settings, *more], stdout=out, stderr=out)
        try:
            while True:
                assert process.poll() is None, log.read_text()
                if re.search(r"Ctrl-C stops everything|^\}", log.read_text(), re.MULTILINE):
                    break
                time.sleep(0.3)
            homes = [folder / f"node{i}" / "endpoint.json" for i in range(4)]
            yield process, [json.loads(home.read_bytes())["public_url"] for home in homes]
        finally:
            if process.poll() is None:
                process.send_signal(signal.SIGINT)
                try:
                    process.wait(280)
                except subprocess.TimeoutExpired:
                    process.kill()
                    raise


def submit(urls: list[str], home: Path, out: Path) -> dict[str, object]:
    picture = home / "photo.png"
    picture.write_bytes(photo())
    nodes = [word for url in urls for word in ("--node", url)]
    command = [
        *EDGORA,
        "submit",
        str(picture),
        "--kernel",
        "sobel",
        "--out",
        str(out),
        "--yes",
        "--settled",
        "--json",
        *nodes,
    ]
    env = {**os.environ, "EDGORA_HOME": str(home)}
    done = subprocess.run(command, capture_output=True, env=env, check=False)
    assert done.returncode == 0, done.stderr.decode()
    document: dict[str, object] = json.loads(done.stdout)
    return document
