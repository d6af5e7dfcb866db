"""The check that a test's platform obeys every key of the scenario that it is given."""

from collections.abc import Sequence
from fnmatch import fnmatchcase

from edgora.wire.errors import Refused


def check_keys(keys: Sequence[str], obeyed: Sequence[str], platform: str) -> Sequence[str]:
    """Return `keys`, each written KEY=VALUE. Raises Refused for one that fits no pattern in `obeyed`."""
    for key in keys:
        name = str(key).partition("=")[0].strip().lower()
        if not any(fnmatchcase(name, pattern) for pattern in obeyed):
            fix = f"write KEY=VALUE, with one of {', '.join(obeyed)}"
            raise Refused(f"{platform} does not take {key!r}", field=name, fix=fix)
    return keys
