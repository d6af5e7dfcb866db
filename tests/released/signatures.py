"""Records what a release offers, and says how today's code differs from a record.

To record a release, run `python -m released.signatures COMMIT` in the folder `tests` of its checkout. That writes
names_COMMIT.json and signatures_COMMIT.json, with what docs/reference lists: names of modules, commands with their flags,
routes with their parameters, settings and reasons. The records of 398c6e2 and 600788a8 have every exported name.

A signature is recorded as its names in order. `a=` has a default, names before `/` are positional-only, and names after
`*` are keyword-only. A member that is no method is recorded as null.
"""

import dis
import enum
import functools
import importlib
import importlib.util
import inspect
import itertools
import json
import sys
from inspect import Parameter, Signature
from pathlib import Path
from unittest.mock import MagicMock

import typer.main

from released import reference

ROOT = Path(__file__).parents[2]
POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def sources():
    """The file of each module in the checkout."""
    return {
        ".".join(source.relative_to(ROOT).with_suffix("").parts[1:]).removesuffix(".__init__"): source
        for source in sorted(ROOT.glob("*/edgora/**/*.py"))
    }


def commands():
    """The flags of each command."""
    from edgora.cli import app

    def flags(command, path):
        yield path, {flag for parameter in command.params for flag in (*parameter.opts, *parameter.secondary_opts)}
        for name, below in getattr(command, "commands", {}).items():
            yield from flags(below, f"{path} {name}")

    return dict(flags(typer.main.get_command(app), "edgora"))


def routes():
    """The parameters of each route."""
    served = json.loads((ROOT / "tests/api/openapi.json").read_text())  # held to the server by tests/api
    return {
        f"{method.upper()} {path}": {parameter["name"] for parameter in operation.get("parameters", ())}
        for path, methods in served["paths"].items()
        for method, operation in methods.items()
    }


def stand_in_for_ray():
    """Let the one module that needs Ray load where Ray is not installed. For scripts: it changes the process."""
    if importlib.util.find_spec("ray") is None:
        sys.modules.update(dict.fromkeys(("ray", "ray.exceptions", "ray.util", "ray.util.queue"), MagicMock()))


def _is_ours(thing):
    return (getattr(thing, "__module__", None) or "").startswith("edgora")


def _accepted_calls(function):
    """Yield the parameters of each form of call that a function accepts, through the wrappers of `edgora.compat`."""
    shim = vars(function).get("released") if inspect.isfunction(function) else None
    if shim is None:
        yield list(inspect.signature(function).parameters.values())
        return
    if callable(shim):
        yield list(inspect.signature(shim).parameters.values())
    for today in _accepted_calls(function.__wrapped__):
        if isinstance(shim, list):
            yield _reordered(today, shim)
            continue
        yield today
        if isinstance(shim, dict):
            old = {new: old for old, new in shim.items()}
            yield [p.replace(name=old.get(p.name, p.name)) for p in today]


def _reordered(parameters, order, cls=None):
    by_name = {p.name: p for p in parameters}
    takes_any = any(p.kind is p.VAR_KEYWORD for p in parameters)
    names = [name for name in ("self", *order) if name in by_name or (name != "self" and (takes_any or cls))]
    first = [by_name.pop(name, Parameter(name, Parameter.KEYWORD_ONLY, default=None)) for name in names]
    rest = [p.replace(kind=p.KEYWORD_ONLY) if p.kind in POSITIONAL and not cls else p for p in by_name.values()]
    return [p.replace(kind=p.POSITIONAL_OR_KEYWORD) for p in first] + rest


def calls_of(owner, name):
    """The parameters, without `self`, of each form of the call `owner.name(...)`. Empty if they are not known."""
    found, declared = getattr(owner, name, None), inspect.getattr_static(owner, name, None)
    if inspect.isclass(found) and (issubclass(found, enum.Enum) or vars(found).get("_is_protocol")):
        return []
    try:
        if not inspect.isclass(found):
            is_bound = inspect.ismethod(found)
            calls = _accepted_calls(found.__func__ if is_bound else found)
            skip = is_bound or (inspect.isclass(owner) and inspect.isfunction(declared))
        elif order := getattr(found, "_released", None):
            calls, skip = [_reordered(inspect.signature(found).parameters.values(), order, found)], False
        elif wrapped := [f for f in (found.__init__, found.__new__) if hasattr(f, "released")]:
            calls, skip = _accepted_calls(wrapped[0]), True
        else:
            calls, skip = _accepted_calls(found), False
        return [call[1:] if skip and call and call[0].kind in POSITIONAL else call for call in calls]
    except (TypeError, ValueError):
        return []


def _spell(calls):
    """Spell the first of the calls."""
    if not calls:
        return None
    public = [p for p in calls[0] if p.name[0] != "_" or p.default is p.empty]
    words = {
        kind: [p.name + ("" if p.default is p.empty else "=") for p in public if p.kind is kind] for kind in _KINDS
    }
    only_position, either, only_keyword = words.values()
    return " ".join([*only_position, *"/"[: len(only_position)], *either, *"*"[: len(only_keyword)], *only_keyword])


_KINDS = (*POSITIONAL, Parameter.KEYWORD_ONLY)


@functools.cache
def _members(cls):
    """The public names that a class declares, or that its methods assign to `self`."""
    names = set()
    for base in filter(_is_ours, cls.__mro__):
        names |= {name for name, value in vars(base).items() if not type(value).__module__.endswith(".withdrawn")}
        names |= inspect.get_annotations(base).keys()
        for method in filter(inspect.isfunction, vars(base).values()):
            steps = itertools.pairwise(dis.get_instructions(inspect.unwrap(method)))
            names |= {store.argval for load, store in steps if store.opname == "STORE_ATTR" and _is_self(load)}
    return {name for name in names if name[0] != "_"}


def _is_self(load):
    return load.argval == "self" or (isinstance(load.argval, tuple) and load.argval[-1:] == ("self",))  # Python 3.13


def _record_signatures(listed):
    """Return, by module, the signature of every listed function, class and member."""
    recorded = {}
    for place, names in listed.items():
        module = importlib.import_module(place)
        for name, members in sorted(names.items()):
            found = getattr(module, name)
            if not callable(found):
                continue
            entries = recorded.setdefault(place, {})
            entries[name] = signature = _spell(_declared_first(module, name))
            if signature and inspect.isclass(found) and not reference.is_made_by_programs(name, members, signature):
                entries[name] = None
            for member in sorted(members):
                is_method = inspect.isroutine(getattr(found, member, None))
                entries[f"{name}.{member}"] = _spell(_declared_first(found, member)) if is_method else None
    return recorded


def _declared_first(owner, name):
    """The calls of `owner.name`, beginning with the one that the source declares. Earlier records hold the others."""
    found = getattr(owner, name)
    shim = getattr(found.__init__ if inspect.isclass(found) else found, "released", None)
    return calls_of(owner, name)[1:] if callable(shim) else calls_of(owner, name)


def _refusal(parameters, released):
    """Say why a call of the released signature does not bind to these parameters as it did. None if all calls do."""
    words = [word for word in released.split() if word not in "/*"]
    by_position = [word.rstrip("=") for word in released.partition("*")[0].split() if word != "/"]
    # A leading underscore marks an unused argument, which callers pass by position.
    unused = [place + 1 for place, name in enumerate(by_position) if name[0] == "_"]
    unnamed = by_position[: max([len(released.rpartition("/")[0].split()), *unused])]
    everything = [word.rstrip("=") for word in words]
    required = [word for word in words if not word.endswith("=")]
    # Defaults are checked below, because a reordered struct can have required fields after optional ones.
    signature = Signature([p.replace(default=None) for p in parameters if p.kind not in VARIADIC])

    def bind(names, positional):
        """Each argument has its own name as its value. Return what each parameter receives."""
        args = [name for name in by_position if name in names and name in positional]
        return signature.bind(*args, **{name: name for name in names if name not in args}).arguments

    try:
        bind(everything, unnamed)
        moved = {new: old for new, old in bind(everything, by_position).items() if old not in (new, *unnamed)}
        given = bind(required, unnamed)
    except TypeError as error:
        return str(error)
    if moved:
        return f"takes {' '.join(moved)} in the place of {' '.join(moved.values())}"
    needed = [p.name for p in parameters if p.default is p.empty and p.kind not in VARIADIC and p.name not in given]
    return f"now needs {' '.join(needed)}" if needed else None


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
    calls = calls_of(owner, name)
    if not calls:
        return None if callable(getattr(owner, name)) else "is not callable"
    passed_on = inspect.signature(forwarded).parameters.values() if forwarded else ()
    shim = getattr(getattr(owner, name), "released", None)
    old_names = {new: old for old, new in shim.items()} if isinstance(shim, dict) else {}
    refusals = []
    for call in calls:
        own = {p.name for p in call}
        more = [p.replace(kind=p.KEYWORD_ONLY) for p in passed_on if p.default is not p.empty and p.name not in own]
        more += [p.replace(name=old_names[p.name]) for p in more if p.name in old_names]
        if getattr(owner, "_is_protocol", False):  # its methods are never called; `/` lets more classes satisfy it
            call = [p.replace(kind=p.POSITIONAL_OR_KEYWORD) if p.kind in POSITIONAL else p for p in call]  # noqa: PLW2901
        refusals.append(_refusal(call + more, released))
    return None if None in refusals else refusals[-1]


def _write(path, entries):
    """Write JSON with one entry in each line."""

    def lines(table, nested):
        spelt = {k: lines(v, False) if nested else json.dumps(v, separators=(",", ":")) for k, v in table.items()}
        return "{\n" + ",\n".join(f"{json.dumps(key)}:{value}" for key, value in spelt.items()) + "\n}"

    path.write_text(lines(entries, path.name.startswith("names")) + "\n")


def record(commit):
    listed = reference.python_names()
    offered = {
        "commands": {path: " ".join(sorted(f for f in flags if f[0] == "-")) for path, flags in commands().items()},
        "keys": {heading: " ".join(sorted(names)) for heading, names in reference.keys().items()},
        "names": {module: " ".join(sorted(names)) for module, names in listed.items()},
        "routes": {route: " ".join(sorted(parameters)) for route, parameters in routes().items()},
    }
    _write(Path(__file__).with_name(f"names_{commit}.json"), offered)
    _write(Path(__file__).with_name(f"signatures_{commit}.json"), _record_signatures(listed))


if __name__ == "__main__":
    stand_in_for_ray()
    record(sys.argv[1])
