"""The file of `edgora gas --calls`: a user's own calls of the contract, checked against its ABI (gas.md)."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from difflib import get_close_matches
from itertools import chain, count
from pathlib import Path
from typing import Annotated, Any, NamedTuple

import msgspec
from eth_abi.abi import encode, is_encodable
from eth_utils.abi import collapse_if_tuple

from edgora.crypto.sign import SigningKey
from edgora.foundation.decoding import prepared
from edgora.gas.functions import functions_of
from edgora.gas.rows import MEANINGS
from edgora.gas.testbed import validator_key
from edgora.reading.text import parse_toml
from edgora.reading.user_files import SMALL_FILE_BYTES, read_file
from edgora.wire.chain.coins import parse_address, parse_wei
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused

_ACCOUNTS = {"user": SigningKey.derived("gas own user"), **{f"server{n}": validator_key(n) for n in range(4)}}
_FORMS = {
    "address": f"0x and 40 hex digits, or one of {', '.join(_ACCOUNTS)}, in quotes",
    "bytes": "0x and two hex digits for each byte, in quotes",
    "bool": "true or false",
    "string": "a text in quotes",
}


class _Entry(msgspec.Struct, forbid_unknown_fields=True):
    function: str
    arguments: list[Any] = []
    sender: str = "user"
    value: str = ""
    wait_s: Annotated[int, msgspec.Meta(ge=1, le=10**9)] = 10
    name: str = ""


class _File(msgspec.Struct, forbid_unknown_fields=True):
    call: Annotated[list[_Entry], msgspec.Meta(min_length=1)]
    region: bool = False


class OwnCall(NamedTuple):
    """One transaction to measure."""

    signature: str
    data: bytes
    sender: SigningKey
    wei: int
    wait_s: int


class OwnCalls(NamedTuple):
    """The calls of a file in their order, by the names of their rows."""

    rows: Mapping[str, OwnCall]
    in_region: bool


def read_calls(path: Path) -> OwnCalls:
    """Read and check the file. Raises Refused."""
    tables = parse_toml(read_file(path, SMALL_FILE_BYTES, "--calls"), str(path), "--calls")
    try:
        file = msgspec.convert(tables, prepared(_File))
    except msgspec.ValidationError as error:
        fix = f"write a [[call]] for each call; its keys are {', '.join(_Entry.__struct_fields__)}"
        raise Refused(f"{path}: {error}", field="--calls", fix=fix) from None
    rows: dict[str, OwnCall] = {}
    taken = {*MEANINGS, *(entry.name for entry in file.call)}
    for number, entry in enumerate(file.call):
        field, name = f"call[{number}]", entry.name or entry.function
        call = _checked(entry, field, region=file.region)
        if not entry.name:
            numbered = chain([name], (f"{entry.function} #{n}" for n in count(2)))
            name = next(each for each in numbered if each not in rows and each not in taken)
        if name in rows or name in MEANINGS:
            fix = 'give this call its own name, as in name = "second try"'
            raise Refused(f"the table has a row {name!r} already", field=f"{field}.name", fix=fix)
        rows[name] = call
    return OwnCalls(rows, file.region)


def _checked(entry: _Entry, field: str, *, region: bool) -> OwnCall:
    signature = _signature(entry.function, f"{field}.function", region=region)
    function = functions_of(region=region)[signature]
    if entry.sender not in _ACCOUNTS:
        fix = f"name one of {', '.join(_ACCOUNTS)}"
        raise Refused(f"there is no account {entry.sender!r}", field=f"{field}.sender", fix=fix)
    wei = parse_wei(entry.value, f"{field}.value") if entry.value else 0
    if wei and function["stateMutability"] != "payable":
        raise Refused(f"{signature} is not payable, and gets {entry.value}", field=f"{field}.value", fix="leave it out")
    values = _values(function["inputs"], entry.arguments, f"{field}.arguments")
    data = keccak(signature.encode())[:4] + encode(list(map(collapse_if_tuple, function["inputs"])), values)
    return OwnCall(signature, data, _ACCOUNTS[entry.sender], wei, entry.wait_s)


def _signature(written: str, field: str, *, region: bool) -> str:
    def matches(functions: Mapping[str, Any]) -> list[str]:
        return [key for key, entry in functions.items() if written.replace(" ", "") in {key, entry["name"]}]

    functions = functions_of(region=region)
    found = matches(functions)
    if len(found) > 1:
        raise Refused(f"{written} is overloaded", field=field, fix=f"write {' or '.join(found)}")
    if found:
        return found[0]
    if matches(functions_of(region=not region)):
        fix = f"begin the file with region = {str(not region).lower()}"
    else:
        fix = f"did you mean {get_close_matches(written, [entry['name'] for entry in functions.values()], 1, 0)[0]}?"
    raise Refused(f"the contract has no function {written!r}", field=field, fix=fix)


def _values(parameters: Sequence[Any], given: object, field: str) -> list[Any]:
    if not isinstance(given, list) or len(given) != len(parameters):
        fix = f"write [{', '.join(map(collapse_if_tuple, parameters))}], with a value for each type"
        raise Refused(f"{given!r:.80} is not a list of {len(parameters)}", field=field, fix=fix)
    return [_value(parameter, given[n], f"{field}[{n}]") for n, parameter in enumerate(parameters)]


def _value(parameter: Any, given: Any, field: str) -> Any:
    kind, value = parameter["type"], given
    if array := re.fullmatch(r"(.+)\[(\d*)\]", kind):
        length = int(array[2] or (len(given) if isinstance(given, list) else 1))
        return _values([{**parameter, "type": array[1]}] * length, given, field)
    if kind == "tuple":
        return _values(parameter["components"], given, field)
    if kind == "address" and isinstance(given, str):
        value = _ACCOUNTS[given].address if given in _ACCOUNTS else parse_address(given, field)
    elif kind.startswith("bytes") and isinstance(given, str):
        # eth-abi would pad a value that is too short.
        if re.fullmatch(rf"0x([0-9a-fA-F]{{2}}){{{kind.removeprefix('bytes') or '0,'}}}", given):
            value = bytes.fromhex(given[2:])
    elif "int" in kind and isinstance(given, str):  # TOML promises only 64 bits
        with suppress(ValueError):
            value = int(given, 0)
    if not is_encodable(kind, value):
        form = _FORMS.get(kind.rstrip("0123456789"), "a whole number in its range")
        raise Refused(f"{given!r:.80} is no {kind}", field=field, fix=f"write {form}")
    return value
