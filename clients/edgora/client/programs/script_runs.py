"""What a user's script takes along, so that it runs as at home or its caller learns why not (`guest.script`)."""

import json
import marshal
import zlib
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cache, lru_cache
from typing import Any
from weakref import WeakKeyDictionary

from edgora.client.files import LocalFile
from edgora.client.programs.findings import LOOKUPS
from edgora.client.programs.guest_code import bare_source, part
from edgora.wire.errors import Refused
from edgora.wire.tasks.files import CHUNK_BYTES, chunk_count
from edgora.wire.tasks.imports import PACKAGES

RUNNER_PATH = "tmp/.edgora"
"""`guest.script` removes it before the script starts."""
_MARSHAL_VERSION = 2
"""Later ones write equal values differently, depending on their reference counts."""
_sources = WeakKeyDictionary[LocalFile, list[bytes]]()


@cache
def runner() -> LocalFile:
    """It is a file, and public, so that a server gets it once, and not with each run of a map."""
    parts = {}
    for name in ("emulation", "watch", "zone", "sql_time", "script"):
        _, magic, code = part(name, is_native=False)
        parts[name] = bare_source(name), magic, code and zlib.decompress(code)  # or each run would pay for that
    return LocalFile.of_bytes(marshal.dumps(parts, _MARSHAL_VERSION), public=True)


def command_line(
    env: Sequence[str], settings: Mapping[str, Any], *, is_watched: bool, has_input: bool
) -> tuple[str, ...]:
    """Return what stands between the name of a script's program and the words that `python` would be given."""
    if is_watched:
        kinds = LOOKUPS if has_input else (*LOOKUPS, "stdin")
        settings = {**settings, "kinds": kinds, "variables": [each.partition("=")[0] for each in env]}
    return "-c", bare_source("script_boot").decode(), json.dumps(settings, separators=(",", ":"))


def sources_of(file: LocalFile, names: Sequence[str]) -> list[bytes]:
    """Return the user's own Python files in an upload. Those that have changed since it was sent are left out."""
    if file not in _sources:
        sources, read = [], lru_cache(1)(file.read_chunk)
        for path, offset, size in file.entries:
            if (path or names[0]).lower().endswith(".py") and not path.startswith(PACKAGES):
                with suppress(Refused):
                    chunks = map(read, range(offset // CHUNK_BYTES, chunk_count(offset + size)))
                    sources.append(b"".join(chunks)[offset % CHUNK_BYTES :][:size])
        _sources[file] = sources
    return _sources[file]
