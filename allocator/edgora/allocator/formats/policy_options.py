"""A policy's options, written into its name: `qlearning discount=0.01 rate=0.9`.

The ledger, votes, allocator processes and results know a policy only by its name, so they all get the options with it.
"""

import json
import re
from collections.abc import Mapping

from edgora.wire.errors import Refused

_OPTION = r" \w+=[\w.+-]+"
_LITERAL = r"true|false|-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?"


def join_options(table: Mapping[str, object], field: str) -> str:
    """Return the name for a table with the key `model` and options. Equal tables give equal names. Raises Refused."""
    if not isinstance(model := table.get("model"), str) or not model:
        raise Refused(f"{field} names no policy", field=field, fix='add model = "qlearning", or another')
    name, options = split_options(model)
    for key, value in sorted({**options, **table}.items()):
        if key == "model":
            continue
        option = f" {key}={json.dumps(value) if isinstance(value, bool) else value}"
        if not (isinstance(value, str | int | float) and re.fullmatch(_OPTION, option, re.ASCII)):
            fix = "give a number, true, false or one word"
            raise Refused(f"{field}.{key} is {value!r:.60}", field=f"{field}.{key}", fix=fix)
        name += option
    return name


def split_options(name: str) -> tuple[str, dict[str, object]]:
    """Return the name without its options, and the options."""
    options: dict[str, object] = {}
    while re.fullmatch(_OPTION, name[(start := name.rfind(" ")) :], re.ASCII):
        name, (key, _, text) = name[:start], name[start + 1 :].partition("=")
        options.setdefault(key, json.loads(text) if re.fullmatch(_LITERAL, text) else text)
    return name, options
