"""How a task of the runtime `python` names its packages and imports, of which servers keep a snapshot (engines.md)."""

from typing import Final

PACKAGES: Final = "site-packages"
"""The folder in which a task finds them."""
IMPORTS: Final = "EDGORA_IMPORTS"
"""The variable with the modules to import before the task begins, with spaces between them. MODULE:NAME,NAME is `from`."""
