"""Path and query parameters that many routes share."""

from typing import Annotated

from fastapi import Header, Path, Query

from edgora.web.pages import MAX_PAGE, PAGE
from edgora.wire.rest import Hex20

MAX_TIMEOUT_MS = 60_000
Hash = Annotated[str, Path(pattern="^0x[0-9a-f]{64}$", description="32 bytes, 0x-hex")]
Address = Annotated[Hex20, Path(description="20 bytes, 0x-hex, in one case or as wallets print it (EIP-55)")]
Height = Annotated[int, Path(ge=0, le=2**53)]
"""A block height, or the number of an epoch, round or batch. JavaScript's integers are exact up to 2**53."""
Cursor = Annotated[str | None, Query(pattern="^[0-9]{1,18}$", description="`cursor` of the previous page")]
Limit = Annotated[int, Query(ge=1, le=MAX_PAGE)]
OptionalLimit = Annotated[int | None, Query(ge=1, le=MAX_PAGE, description="without it and `cursor`, all items")]
IdempotencyKey = Annotated[str | None, Header(max_length=128, pattern="^[ -~]+$")]
TimeoutMs = Annotated[int, Query(ge=1, le=MAX_TIMEOUT_MS, description="the longest time to wait, in ms")]
DEFAULT_LIMIT = PAGE
DEFAULT_TIMEOUT_MS = 15_000
PaperName = Annotated[str, Path(pattern=r"^[A-Za-z0-9_][A-Za-z0-9_.-]{0,199}$", description="such as tcr")]
