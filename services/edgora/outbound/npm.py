"""Downloads a package from the npm registry that this machine uses. It needs neither npm nor Node."""

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

import httpx2

from edgora.outbound.clients import describe, http_client
from edgora.wire.errors import Unavailable

__all__ = ["download_package"]

_PUBLIC_REGISTRY: Final = "https://registry.npmjs.org"
_MAX_BYTES: Final = 2**27
_TIMEOUT: Final = httpx2.Timeout(60, connect=10)
_REGISTRY_LINE: Final = re.compile(r"""^\s*registry\s*=\s*["']?([^\s"']+)""", re.MULTILINE)


def download_package(name: str, version: str) -> bytes:
    """Return a package's archive, unchecked. Raises Unavailable."""
    url = f"{_registry().rstrip('/')}/{name}/-/{name}-{version}.tgz"
    try:
        with http_client(max_reply_bytes=_MAX_BYTES, timeout=_TIMEOUT, follow_redirects=True) as client:
            response = client.get(url)
    except (httpx2.HTTPError, httpx2.InvalidURL) as error:
        raise Unavailable(f"{name} {version} cannot be downloaded: {describe(error, url)}") from None
    if not response.is_success:
        raise Unavailable(f"{name} {version} cannot be downloaded: the registry answers HTTP {response.status_code}")
    return response.content


def _registry() -> str:
    if named := os.environ.get("npm_config_registry") or os.environ.get("NPM_CONFIG_REGISTRY"):  # noqa: SIM112 - npm's name
        return named
    with suppress(OSError, RuntimeError):
        if lines := _REGISTRY_LINE.findall((Path.home() / ".npmrc").read_text("utf-8-sig", errors="replace")):
            return str(lines[-1])
    return _PUBLIC_REGISTRY
