"""Finds the import for which a call that failed in the sandbox may be repeated natively.

Nobody audits native work, so a server's word must not be enough to move a call there. Its traceback only says where to
look: the import must stand in the user's own copy of a package that was sent.
"""

import re
from contextlib import suppress
from pathlib import Path

from edgora.client.functions.imports import NeedsNative, check_name, origin_of, uses_of
from edgora.client.functions.packages import FOLDER, Packages
from edgora.client.programs.environments import NATIVE, Wanted
from edgora.client.raising import add_note
from edgora.foundation.quiet_parsing import parse_quietly
from edgora.wire.errors import EdgoraError, Refused

_MISSING = re.compile(r"^ModuleNotFoundError: No module named '_?(\w+)", re.MULTILINE)
_FRAME = re.compile(rf'^  File "/{re.escape(FOLDER)}/([^"\n]+\.py)"', re.MULTILINE)
_MAX_FILES = 32


def wanted_after(error: Exception | None, sent: Packages) -> Wanted | None:
    """Return the environment that a call needs, if its exception comes from an import that only the sandbox lacks."""
    traceback = str(error.__cause__ or "") if isinstance(error, ImportError) else ""
    modules = _MISSING.findall(traceback)
    for name in list(dict.fromkeys(reversed(_FRAME.findall(traceback))))[:_MAX_FILES] if modules else ():
        path = sent.path_of(name)
        if path is not None and _imports(path, modules[-1]):
            return _wanted(modules[-1], name.partition("/")[0], sent)
    return None


def note_not_repeated(error: Exception, refusal: EdgoraError) -> None:
    """Say in a call's exception why it was not repeated natively."""
    add_note(error, f"it needs a native environment, but {refusal.detail}")
    if refusal.fix:
        add_note(error, f"fix: {refusal.fix}")


def _imports(path: Path, module: str) -> bool:
    with suppress(OSError, SyntaxError, ValueError):
        return any(
            each.module.partition(".")[0] == module for each in uses_of(parse_quietly(path.read_bytes())).imports
        )
    return False


def _needs_native(module: str) -> bool:
    try:
        check_name(module, "")
        if origin_of(module) == "installed":
            Packages().add_module(module, "")
    except Refused as error:
        # A user's own `import ssl` is taken for a use of the network. A library often imports it and makes none.
        return isinstance(error, NeedsNative) or module == "ssl"
    return False


def _wanted(module: str, library: str, sent: Packages) -> Wanted | None:
    if not _needs_native(module):
        return None
    packages = sent.natively()
    if origin_of(module) == "installed":
        packages.add_module(module, library)
    return packages.wanted(NATIVE, f"{library} imports {module}, which the sandbox lacks")
