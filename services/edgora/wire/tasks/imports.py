"""How a task of the runtime `python` names its packages and imports, of which servers keep a snapshot (runtimes.md)."""

from collections.abc import Iterable
from typing import Final

__all__ = ["IMPORTS", "PACKAGES", "import_fuel"]

PACKAGES: Final = "site-packages"
"""The folder in which a task finds them."""
IMPORTS: Final = "EDGORA_IMPORTS"
"""The variable with the modules to import before the task begins, with spaces between them."""
_FUEL_PER_SOURCE_BYTE, _MAX_FUEL = 4_000, 60 * 10**9
"""What compiling and running a module takes. Of a large package only a part is imported: sympy takes half the maximum."""


def import_fuel(files: Iterable[tuple[str, int]]) -> int:
    """Return what importing may use, given the path and size of each file. Servers must agree on it."""
    return min(_FUEL_PER_SOURCE_BYTE * sum(size for path, size in files if path.endswith(".py")), _MAX_FUEL)
