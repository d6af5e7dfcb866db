"""The headers by which a caller says how a request that pays is to be handled."""

import re
from typing import Annotated, NamedTuple

from fastapi import Depends, Header, Request

from edgora.gateway.problems import KEY_HEADER
from edgora.wire.errors import Refused

__all__ = ["Preferences", "PreferencesFromHeaders"]

_KEY = Header(
    alias=KEY_HEADER,
    max_length=255,
    pattern="^[ -~]+$",
    description="Any text of your own, such as a UUID. The same request with the same key gets the same job, and pays once.",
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


async def _read(
    request: Request, key: Annotated[str | None, _KEY] = None, _prefer: Annotated[str | None, _PREFER] = None
) -> Preferences:
    if len(set(request.headers.getlist(KEY_HEADER))) > 1:
        raise Refused(f"{KEY_HEADER} is given with two values", field=KEY_HEADER, fix="give it once")
    if key is not None and (quoted := re.fullmatch('"(.+)"', key)):  # the IETF's draft has quotes, and Stripe none
        key = quoted[1]
    # RFC 7240 demands that other preferences are ignored, and that the first of a name counts.
    words = [one.partition(";")[0].partition("=") for one in ",".join(request.headers.getlist("prefer")).split(",")]
    preferred = {name.strip().lower(): value.strip(' \t"') for name, _, value in reversed(words)}
    if "respond-async" not in preferred:
        return Preferences(key, None)
    if not re.fullmatch("[0-9]{1,9}", wait := preferred.get("wait", "0")):
        raise Refused(f"wait is {wait[:40]!r}", field="Prefer", fix="give whole seconds, as in respond-async, wait=5")
    return Preferences(key, int(wait), "respond-async")


PreferencesFromHeaders = Annotated[Preferences, Depends(_read)]
