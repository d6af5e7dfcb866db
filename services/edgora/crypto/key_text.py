"""A secret of 32 bytes in hex, as wallets and tools print it. No message repeats any of the text."""

import re
from typing import Final

from edgora.wire.errors import Refused

_HEX: Final = r"""["']?(?:0x)?([0-9a-f]{64})["']?"""
_ALONE: Final = re.compile(rf"(?:\(\d+\) *)?{_HEX}[,;]?", re.IGNORECASE)
"""MetaMask shows it bare, and anvil after a number."""
_LABELLED: Final = re.compile(rf"""private[ _-]?key["']? *[:=] *{_HEX}(?!\w)""", re.IGNORECASE)
"""As in an .env file, and from `cast wallet new`."""
_PHRASE_WORDS: Final = frozenset((12, 15, 18, 21, 24))


def parse_secret(text: str, what: str, field: str) -> bytes:
    """Return the one secret in `text`. Raises Refused, saying what the text is instead. `what` names its file."""
    lines = [line.strip() for line in text.splitlines() if line.strip() and not line.lstrip().startswith("#")]
    matches = (_ALONE.fullmatch(line) or _LABELLED.search(line) for line in lines)
    secrets = {bytes.fromhex(match[1]) for match in matches if match}
    if len(secrets) == 1:
        return secrets.pop()
    words = " ".join(lines).split()
    digits = "".join(words).lower().removeprefix("0x")
    fix = "save the private key in it: 64 hex digits, with or without 0x"
    if secrets:
        problem, fix = f"holds {len(secrets)} keys", "keep only one of them"
    elif not words:
        problem = "is empty"
    elif re.fullmatch("[0-9a-f]+", digits):
        problem = "holds an address, not its key" if len(digits) == 40 else f"holds {len(digits)} hex digits, not 64"
    elif len(words) in _PHRASE_WORDS and all(map(str.isalpha, words)):
        problem, fix = "holds a recovery phrase", "have your wallet show the private key of one account, and save that"
    else:
        problem = "holds no key"
    raise Refused(f"{what} {problem}", field=field, fix=fix)
