"""Parse and format amounts such as `0.01 ETH` and `5gwei`, exact to the wei, and parse addresses."""

import re
from decimal import Decimal
from fractions import Fraction
from typing import Final

from edgora.foundation.wording import plain
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused
from edgora.wire.numerals import parse_decimal
from edgora.wire.units import ZERO_ADDRESS, Address, Wei, ceil_div

_DECIMALS: Final = {"wei": 0, "gwei": 9, "ether": 18, "ethers": 18, "eth": 18, "\u03be": 18}
"""The decimals of each unit, by its name in lower case. The last is the sign of ether, a capital xi."""
_UNIT: Final = "|".join(_DECIMALS)
_WEI_LIMIT: Final = 2**96  # the contracts hold amounts as uint96


def parse_wei(text: str, field: str) -> Wei:
    """Parse an amount with a unit into wei. Raises Refused, naming `field`."""
    written = plain(text[:200]).lower()
    match = re.fullmatch(rf"(?P<number>.+?) ?(?P<unit>{_UNIT})", written) or re.fullmatch(
        rf"(?P<unit>{_UNIT}) ?(?P<number>[\d.].*)", written
    )
    number = None if match is None else parse_decimal(match["number"], field)
    if match is None or number is None:
        raise Refused(
            f"{text!r} is not an amount with a unit", field=field, fix="write it as 0.01ETH, 5gwei or 1000wei"
        )
    wei, rest = divmod(Fraction(number) * 10 ** _DECIMALS[match["unit"]], 1)  # a Decimal would round to 28 digits
    if rest:
        raise Refused(f"{text!r} is not a whole number of wei", field=field, fix="leave out the last decimals")
    if not 0 < wei < _WEI_LIMIT:
        raise Refused(f"{text!r} is not above 0 and below 2^96 wei", field=field)
    return Wei(wei)


def format_ether(wei: int) -> str:
    """Format an amount in ether, without rounding."""
    whole, fraction = divmod(abs(wei), 10**18)
    sign = "-" if wei < 0 else ""
    digits = f"{whole:,}.{fraction:018}".rstrip("0").rstrip(".")
    return f"{sign}{digits} ether"


def format_money(wei: int) -> str:
    """Format an amount in the unit that keeps it short. It is rounded up to four digits, so a maximum stays one."""
    step = 10 ** max(0, len(str(wei)) - 4)
    wei = step * ceil_div(wei, step)
    if wei >= 10**14:
        return format_ether(wei)
    return f"{Decimal(wei) / 10**9:,f} gwei" if wei >= 10**6 else f"{wei:,} wei"


def has_valid_case(digits: str) -> bool:
    """Return whether the 40 hex digits of an address are all in one case, or match its EIP-55 checksum."""
    lower = digits.lower()
    if digits in {lower, digits.upper()}:
        return True
    # A digit is upper case if the hash's nibble at its position is 8 or more.
    pairs = zip(lower, keccak(lower.encode()).hex(), strict=False)
    return digits == "".join(digit.upper() if nibble >= "8" else digit for digit, nibble in pairs)


def parse_address(text: str, field: str) -> Address:
    """Parse a hex address. Mixed case must match the EIP-55 checksum. Raises Refused, naming `field`."""
    digits = re.sub(r"^(?:ethereum:|eth:)?(?:0[xX])?", "", plain(text))  # a wallet's QR code has the first prefix
    if re.fullmatch(r"[0-9a-fA-F]{64}", digits):
        detail = "that is not an address: 64 hex digits are a hash, or a private key"
        raise Refused(detail, field=field, fix="write it as 0x and 40 hex digits")
    if re.fullmatch(r"[0-9a-fA-F]{40}", digits) is None:
        raise Refused(f"{text!r} is not an address", field=field, fix="write it as 0x and 40 hex digits")
    if not has_valid_case(digits):
        raise Refused(f"{text} has a wrong check sum", field=field, fix="copy the address again")
    address = Address(bytes.fromhex(digits))
    if address == ZERO_ADDRESS:
        raise Refused(f"{text} belongs to nobody", field=field, fix="give an address of yours")
    return address
