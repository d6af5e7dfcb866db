"""Reads a lock file: pip's requirements, each with one version and its hashes."""

import hashlib
import re
from pathlib import Path
from typing import Final, NamedTuple

from packaging.utils import canonicalize_name

from edgora.reading.user_files import read_file
from edgora.wire.errors import Refused
from edgora.wire.tasks.environments import DIGEST_LENGTH, NAME, SCIENCE, Environment
from edgora.wire.tasks.runtimes import RUNTIMES

SHIPPED: Final = (SCIENCE, "science-2", "science-1")
"""The locks that come with Edgora, newest first. Each is a version of the environment `science`."""
_MAX_BYTES: Final = 2**22
_MAX_ADVERT_LINES: Final = 4
_PIN: Final = re.compile(r"(\w[\w.-]*)(?:\[[\w, .-]*\])?==([\w.+!]+)((?:\s+--hash[= ]sha256:[0-9a-f]{64})+)", re.ASCII)
_IMPORTS: Final = re.compile(r"^#\s*import:(.*)", re.MULTILINE)
_TAKEN: Final = frozenset((*RUNTIMES, "classic", "native", "sandbox", "none"))
_FIX: Final = "make it with `uv pip compile --generate-hashes`, for one platform; pip's own settings name the index"


class Lock(NamedTuple):
    environment: Environment
    imports: tuple[str, ...]
    """What the warm process imports. Without any, or with "*", it takes the top-level module of each package."""
    text: str
    """All that matters of the file, in one spelling."""


def read_lock(source: str | Path) -> Lock:
    """`source` is one of SHIPPED, or a file whose stem names the environment. Raises Refused."""
    path = Path(__file__).with_name(f"{source}.lock") if source in SHIPPED else Path(source)
    content = read_file(path, _MAX_BYTES, "lock")
    if not NAME.fullmatch(path.stem) or path.stem in _TAKEN:
        fix = "rename the file: up to 32 small letters, digits, - and _, as in deep.lock"
        raise Refused(f"an environment cannot be called {path.stem!r}", field="lock", fix=fix)
    text = content.decode("utf-16" if content.startswith((b"\xff\xfe", b"\xfe\xff")) else "utf-8-sig", "replace")
    imports = tuple(" ".join(_IMPORTS.findall(text)).replace(",", " ").split())
    versions, lines = dict[str, str](), []
    for line in filter(None, map(str.strip, re.sub(r"\\\s*\n", " ", re.sub(r"#.*", "", text)).splitlines())):
        if (pin := _PIN.fullmatch(line)) is None:
            raise Refused(f"{path}: {line[:60]!r} is not NAME==VERSION with hashes", field="lock", fix=_FIX)
        if (name := canonicalize_name(pin[1])) in versions:
            raise Refused(f"{path} has {name} twice", field="lock", fix=_FIX)
        versions[name] = pin[2]
        lines.append(" --hash=".join([f"{name}=={pin[2]}", *sorted(set(re.findall(r"sha256:\w+", pin[3])))]))
    if not versions:
        raise Refused(f"{path} names no package", field="lock", fix=_FIX)
    text = "\n".join([f"# import: {' '.join(imports)}", *sorted(lines), ""])
    environment = Environment(
        SCIENCE if source in SHIPPED else path.stem, hashlib.sha256(text.encode()).hexdigest()[:DIGEST_LENGTH], versions
    )
    if len(environment.approval) > _MAX_ADVERT_LINES:
        fix = "leave out those in pure Python that no other needs; they travel with a function"
        raise Refused(f"{path} has {len(versions)} packages, more than an advert can list", field="lock", fix=fix)
    return Lock(environment, imports, text)
