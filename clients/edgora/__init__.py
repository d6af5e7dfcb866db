"""Edgora: edge servers trade compute without having to trust each other.

The source folders (contracts, services, allocator, clients, deploy, cli) each hold a part of this package. In an
editable install, `extend_path` joins them; in a wheel, they are already merged. Importing `edgora` is cheap, because
the client is imported on first use.
"""

from pkgutil import extend_path
from typing import TYPE_CHECKING

from edgora import compat

__path__ = extend_path(__path__, __name__)
compat.install()
__all__ = ["AsyncClient", "Client"]
__version__ = "0.1.0"

if TYPE_CHECKING:
    from edgora.client import AsyncClient, Client


def __getattr__(name: str) -> object:
    if name in __all__:
        from edgora import client

        return getattr(client, name)
    raise AttributeError(f"module 'edgora' has no attribute {name!r}")
