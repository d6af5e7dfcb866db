"""Parse and format amounts such as `0.01ether` and `5 gwei`, exact to the wei, and parse addresses."""

import re
from typing import Final

from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused
from edgora.wire.units import ZERO_ADDRESS, Address, Wei

__all__ = ["format_ether", "parse_address", "parse_wei"]

_DECIMALS: Final = {"wei": 0, "gwei": 9, "ether": 18}
_WEI_LIMIT: Final = 2**96  # the contracts hold amounts as uint96


def parse_wei(text: str, field: str) -> Wei:
    """Parse an amount with a unit into wei. Raises Refused, naming `field`."""
    match = re.fullmatch(r"(\d{1,30})(?:\.(\d{1,18}))?\s*(wei|gwei|ether)", text.strip(), re.ASCII)
    if match is None:
        raise Refused(
            f"{text!r} is not an amount with a unit", field=field, fix="write it as 0.01ether, 5gwei or 1000wei"
        )
    whole, unit = match[1], match[3]
    fraction = (match[2] or "").rstrip("0")
    if len(fraction) > _DECIMALS[unit]:
        raise Refused(f"{text!r} is not a whole number of wei", field=field, fix="leave out the last decimals")
    wei = int(whole + fraction.ljust(_DECIMALS[unit], "0"))
    if not 0 < wei < _WEI_LIMIT:
        raise Refused(f"{text!r} is not above 0 and below 2^96 wei", field=field)
    return Wei(wei)


def format_ether(wei: int) -> str:
    """Format an amount in ether, without rounding."""
    whole, fraction = divmod(abs(wei), 10**18)
    sign = "-" if wei < 0 else ""
    digits = f"{whole:,}.{fraction:018}".rstrip("0").rstrip(".")
    return f"{sign}{digits} ether"


def parse_address(text: str, field: str) -> Address:
    """Parse a hex address. Mixed case must match the EIP-55 checksum. Raises Refused, naming `field`."""
    digits = text.strip().removeprefix("0x")
    if re.fullmatch(r"[0-9a-fA-F]{40}", digits) is None:
        raise Refused(f"{text!r} is not an address", field=field, fix="write it as 0x and 40 hex digits")
    lower = digits.lower()
    hashed = keccak(lower.encode()).hex()
    # EIP-55: a digit is upper case if the hash's nibble at its position is 8 or more.
    checksummed = "".join(
        digit.upper() if nibble >= "8" else digit for digit, nibble in zip(lower, hashed, strict=False)
    )
    if digits not in {lower, lower.upper(), checksummed}:
        raise Refused(f"{text} has a wrong check sum", field=field, fix="copy the address again")
    address = Address(bytes.fromhex(lower))
    if address == ZERO_ADDRESS:
        raise Refused(f"{text} belongs to nobody", field=field, fix="give an address of yours")
    return address
