"""The token that an allocator demands of its callers, if its operator has set one."""

import os

from edgora.wire.errors import Refused

TOKEN_VARIABLE = "EDGORA_ALLOCATOR_TOKEN"  # noqa: S105 - its name
_SHORTEST_TOKEN = 16


def read_token() -> str:
    """Return the token, or "" if there is none. Raises Refused for one that could be guessed."""
    token = os.environ.get(TOKEN_VARIABLE, "").strip()
    if token and not (len(token) >= _SHORTEST_TOKEN and token.isascii() and token.isprintable()):
        detail = f"{TOKEN_VARIABLE} needs {_SHORTEST_TOKEN} or more ASCII characters"
        raise Refused(detail, field=TOKEN_VARIABLE, fix=f"export {TOKEN_VARIABLE}=$(openssl rand -hex 24)")
    return token


def token_headers() -> dict[str, str]:
    """Return the headers with which a client presents the token."""
    return {"Authorization": f"Bearer {token}"} if (token := read_token()) else {}
