"""The header Idempotency-Key, as the jobs of the gateway and of the allocator read it."""

import re
from collections.abc import Sequence

from edgora.wire.errors import Refused

KEY_HEADER = "Idempotency-Key"
REPLAYED_HEADER = "Idempotent-Replayed"
_MAX_KEY = 255


class KeyReused(Refused):
    """A key belongs to another request."""

    code = "key_reused"
    status = 422


def unquoted(key: str) -> str:
    """Return a key without quotes. The IETF's draft writes it with them, and Stripe without."""
    return re.sub('^"(.*)"$', r"\1", key)


def read_key(values: Sequence[str], field: str = KEY_HEADER) -> str | None:
    """Return the key in a request's values of the header, if it has any. Raises Refused, naming `field`."""
    if not values:
        return None
    if len(set(values)) > 1:
        raise Refused(f"{KEY_HEADER} is given with two values", field=field, fix="give it once")
    if not 0 < len(key := unquoted(values[0])) <= _MAX_KEY:
        detail = f"{KEY_HEADER} has {len(key):,} characters; 1 to {_MAX_KEY} are allowed"
        raise Refused(detail, field=field, fix="send a UUID")
    return key
