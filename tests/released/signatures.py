"""The arguments and class members of a release, and how today's differ from them.

To record a release, run this file with that release's `edgora` on the path:
`python signatures.py names_COMMIT.json > signatures_COMMIT.json`.

A signature is recorded as its names in order. `a=` has a default, and names after `*` are keyword-only. A member that
is no method is recorded as null.
"""

import dis
import enum
import functools
import importlib
import inspect
import itertools
import json
import sys
from inspect import Parameter
from pathlib import Path

POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def _is_ours(thing):
    return (getattr(thing, "__module__", None) or "").startswith("edgora")


def _parameters(owner, name):
    """The parameters that a caller of `owner.name` passes, so without `self`; None if there is no such call."""
    found, declared = getattr(owner, name, None), inspect.getattr_static(owner, name, None)
    if inspect.isclass(found) and (issubclass(found, enum.Enum) or vars(found).get("_is_protocol")):
        return None
    try:
        parameters = list(inspect.signature(found).parameters.values())
    except (TypeError, ValueError):
        return None
    takes_self = inspect.isclass(owner) and inspect.isfunction(declared) and parameters and parameters[0].name == "self"
    return parameters[1:] if takes_self else parameters


def _is_private(parameter):
    return parameter.name[0] == "_" and parameter.default is not parameter.empty


def _spell(parameters):
    if parameters is None:
        return None
    words = {p.name + ("" if p.default is p.empty else "="): p.kind for p in parameters if not _is_private(p)}
    by_keyword = [word for word, kind in words.items() if kind is Parameter.KEYWORD_ONLY]
    by_position = [word for word, kind in words.items() if kind in POSITIONAL]
    return " ".join([*by_position, "*", *by_keyword] if by_keyword else by_position)


@functools.cache
def _members(cls):
    """The public names that a class declares, or that its methods assign to `self`."""
    names = set()
    for base in filter(_is_ours, cls.__mro__):
        names |= {*vars(base), *inspect.get_annotations(base)}
        for method in filter(inspect.isfunction, vars(base).values()):
            steps = itertools.pairwise(dis.get_instructions(inspect.unwrap(method)))
            names |= {store.argval for load, store in steps if store.opname == "STORE_ATTR" and load.argval == "self"}
    return {name for name in names if name[0] != "_"}


def record(names):
    """Return, by module, the signature of every function, class and public member. Re-exports are left out."""
    recorded = {}
    for place, listed in names.items():
        module = importlib.import_module(place)
        for name in listed.split():
            found = getattr(module, name)
            if not (callable(found) and _is_ours(found)):
                continue
            if found.__module__ != place and name in names.get(found.__module__, "").split():
                continue
            entries = recorded.setdefault(place, {})
            entries[name] = _spell(_parameters(module, name))
            for member in sorted(_members(found)) if inspect.isclass(found) else ():
                is_method = inspect.isroutine(getattr(found, member, None)) and _is_ours(getattr(found, member))
                entries[f"{name}.{member}"] = _spell(_parameters(found, member)) if is_method else None
    return recorded


def _released_call(found, today):
    """Return the parameters of the released call, where `edgora.released` provides for it, or else `today`."""
    function = found.__init__ if inspect.isclass(found) else found
    shim = getattr(function, "released", None) or getattr(found, "_released", None)
    if not shim:
        return today
    if callable(shim):
        return [p for p in inspect.signature(shim).parameters.values() if p.name != "self"]
    if isinstance(shim, dict):
        old = {new: old for old, new in shim.items()}
        return [p.replace(name=old.get(p.name, p.name)) for p in today]
    by_name = {p.name: p for p in today}
    takes_any = any(p.kind is p.VAR_KEYWORD for p in today)
    names = [name for name in shim if name in by_name or takes_any or hasattr(found, name)]
    first = [by_name.pop(name, Parameter(name, Parameter.KEYWORD_ONLY, default=None)) for name in names]
    return [p.replace(kind=p.POSITIONAL_OR_KEYWORD) for p in first] + list(by_name.values())


def difference(module, path, released, forwarded=None):
    """Say why a use of `path` that fits the released signature fails today. Return None if none does.

    `**kwargs` count as taking nothing, except for the arguments of the callable `forwarded`.
    """
    first, _, member = path.partition(".")
    owner, name = (getattr(module, first), member) if member else (module, first)
    if not hasattr(owner, name):
        is_set_later = inspect.isclass(owner) and (name in _members(owner) or "__getattr__" in vars(owner))
        return None if is_set_later else "is gone"
    if released is None:
        return None
    found, today = getattr(owner, name), _parameters(owner, name)
    if today is None:
        return None if callable(found) else "is not callable"
    passed_on = inspect.signature(forwarded).parameters.values() if forwarded else ()
    more = [p.replace(kind=p.KEYWORD_ONLY) for p in passed_on if p.default is not p.empty]
    today = _released_call(found, today + more) + more

    words = released.split()
    by_position = [word.rstrip("=") for word in released.partition("*")[0].split()]
    positions = [p.name for p in today if p.kind in POSITIONAL]
    # An argument with a leading underscore is unused, and callers pass it by position under whatever name.
    unused = {new: old for old, new in zip(by_position, positions, strict=False) if old[0] == "_"}
    named = {unused.get(p.name, p.name): p for p in today if p.kind not in VARIADIC}
    if gone := [name for word in words if word != "*" and (name := word.rstrip("=")) not in named]:
        return f"no longer takes {' '.join(gone)}"
    required = [unused.get(p.name, p.name) for p in today if p.default is p.empty and p.kind not in VARIADIC]
    if needed := [name for name in required if name not in words]:
        return f"now needs {' '.join(needed)}"
    if [unused.get(name, name) for name in positions[: len(by_position)]] != by_position:
        return f"takes ({' '.join(positions)}) by position, not ({' '.join(by_position)})"
    return None


if __name__ == "__main__":
    modules = record(json.loads(Path(sys.argv[1]).read_text())["names"])
    lines = [f"{json.dumps(name)}:{json.dumps(entries, separators=(',', ':'))}" for name, entries in modules.items()]
    sys.stdout.write("{\n" + ",\n".join(lines) + "\n}\n")
