"""Runs a program of the runtime `python` in a process of this Python, which starts far sooner than a platform."""

import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from edgora.client.functions.calls import Function
from edgora.wire.tasks.files import chunk_count
from edgora.wire.tasks.inputs import ProgramInput


@dataclass
class Held:
    data: bytes

    @property
    def size(self):
        return len(self.data)

    def read(self, offset, count):
        return self.data[offset : offset + count]


def content(file) -> bytes:
    return b"".join(map(file.read_chunk, range(chunk_count(file.size))))


def run(program, status=0) -> bytes:
    """Return its output. It sees the standard library and what it was sent, and nothing of the tests or of edgora."""
    given, uploads = ProgramInput.unpack(program.plaintext()), list(map(content, program.files))
    with tempfile.TemporaryDirectory() as root:
        for file in given.files:
            path, extent = Path(root, file.path), file.extent
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(uploads[extent.file][extent.offset : extent.offset + extent.size])
        env = dict(variable.replace("=/", f"={root}/").split("=", 1) for variable in given.env)
        command = [sys.executable, "-S", *given.argv[1:]]
        done = subprocess.run(command, input=program.stdin_bytes(), env=env, cwd=root, capture_output=True, check=False)
    assert done.returncode == status, done.stderr.decode()
    return done.stdout


def outcomes(function, calls, packages=(), files=(), **limits):
    captured = Function(function, packages, files)
    batch = captured.batch([captured.encode(args) for args in calls], **limits)
    return batch.read(run(batch.program))


def call(function, *args, **options):
    return outcomes(function, [args], **options)[0].unwrap()
