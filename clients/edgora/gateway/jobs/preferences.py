"""The headers by which a caller says how a request that pays is to be handled."""

import re
from typing import Annotated, NamedTuple

from fastapi import Depends, Header, Request

from edgora.adapters.net.idempotency_key import KEY_HEADER, read_key

_KEY = Header(
    alias=KEY_HEADER,
    description="Up to 255 characters of your own, such as a UUID. The same request with the same key gets the same job, and pays once.",
)
_PREFER = Header(
    alias="Prefer",
    description="`respond-async` answers 202 with the job. With `respond-async, wait=5`, only if it takes over 5 seconds.",
)


class Preferences(NamedTuple):
    key: str | None
    wait_s: int | None
    """How long to wait before answering with the job. None waits for the result."""
    applied: str = ""
    """For the header Preference-Applied."""


async def read_preferences(
    request: Request, _key: Annotated[str | None, _KEY] = None, _prefer: Annotated[str | None, _PREFER] = None
) -> Preferences:
    key = read_key(request.headers.getlist(KEY_HEADER))
    # RFC 7240 demands that what is not understood is ignored, and that the first of a name counts.
    words = [one.partition(";")[0].partition("=") for one in ",".join(request.headers.getlist("prefer")).split(",")]
    preferred = {name.strip().lower(): value.strip(' \t"') for name, _, value in reversed(words)}
    if "respond-async" not in preferred:
        return Preferences(key, None)
    if not re.fullmatch("[0-9]{1,9}", wait := preferred.get("wait", "")):
        return Preferences(key, 0, "respond-async")
    return Preferences(key, int(wait), f"respond-async, wait={wait}")


PreferencesFromHeaders = Annotated[Preferences, Depends(read_preferences)]
