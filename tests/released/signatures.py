"""Records what the manual of a release shows, and says how today's code differs from such a record.

To record a release, run `python -m released.signatures COMMIT` in the folder `tests` of its checkout. That writes
names_COMMIT.json: Python's names with their signatures, commands with their flags, routes with their parameters,
settings and reasons.

A signature is recorded as its names in order. `a=` has a default, names before `/` are positional-only, and names after
`*` are keyword-only. What no program calls is recorded as null.
"""

import enum
import importlib
import inspect
import json
import re
import sys
from functools import partial
from inspect import Parameter, Signature
from pathlib import Path
from unittest.mock import MagicMock

import typer.main

from released import reference
from released.reference import ROOT

POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def commands():
    """The flags of each command."""
    from edgora.cli import app

    def flags(command, path):
        words = (word for parameter in command.params for word in (*parameter.opts, *parameter.secondary_opts))
        yield path, {word for word in words if word[0] == "-"}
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


WORDS = {"commands": commands, "keys": reference.keys, "routes": routes}
"""The parts of a record that list words by their place, each with what finds them today."""


def _load(place):
    """Import a module. Signatures do not need torch, which may be missing and takes seconds to load."""
    if "torch" not in place:
        return importlib.import_module(place)
    sys.modules["torch"] = MagicMock()
    module = importlib.import_module(place)
    del sys.modules["torch"]  # SciPy would take the stand-in for torch
    return module


def _parameters(owner, name):
    """The parameters, without `self`, of the call `owner.name(...)`. None if they are not known."""
    found = getattr(owner, name, None)
    if inspect.isclass(found) and (issubclass(found, enum.Enum) or vars(found).get("_is_protocol")):
        return None
    try:
        parameters = list(inspect.signature(found).parameters.values())
    except TypeError, ValueError:
        return None
    takes_self = inspect.isclass(owner) and inspect.isfunction(inspect.getattr_static(owner, name, None))
    return parameters[1:] if takes_self and parameters and parameters[0].kind in POSITIONAL else parameters


def _spell(parameters):
    if parameters is None:
        return None
    public = [p for p in parameters if p.name[0] != "_" or p.default is p.empty]
    only_position, either, only_keyword = (
        [p.name + ("" if p.default is p.empty else "=") for p in public if p.kind is kind]
        for kind in (*POSITIONAL, Parameter.KEYWORD_ONLY)
    )
    return " ".join([*only_position, *"/"[: len(only_position)], *either, *"*"[: len(only_keyword)], *only_keyword])


def _has(owner, name):
    """Whether `owner` has the attribute. A class may only declare it, or assign it in a method."""
    if hasattr(owner, name):
        return True
    ours = [base for base in getattr(owner, "__mro__", ()) if base.__module__.startswith("edgora")]
    return any(re.search(rf"^    {name}: |\bself\.{name}\b", inspect.getsource(base), re.MULTILINE) for base in ours)


def _refusal(parameters, released):
    """Say why a call of the released signature does not bind to these parameters as it did. None if all calls do."""
    words = [word for word in released.split() if word not in "/*"]
    by_position = [word.rstrip("=") for word in released.partition("*")[0].split() if word != "/"]
    unnamed = by_position[: len(released.rpartition("/")[0].split())]
    everything = [word.rstrip("=") for word in words]
    required = [word for word in words if not word.endswith("=")]
    signature = Signature([p for p in parameters if p.kind not in VARIADIC])  # `**kwargs` may ignore an argument

    def bind(names, positional):
        """Each argument has its own name as its value. Return what each parameter receives."""
        args = [name for name in by_position if name in names and name in positional]
        return signature.bind(*args, **{name: name for name in names if name not in args}).arguments

    try:
        bind(everything, unnamed)
        bind(required, unnamed)
        moved = {new: old for new, old in bind(everything, by_position).items() if old not in (new, *unnamed)}
    except TypeError as error:
        return str(error)
    return f"takes {' '.join(moved)} in the place of {' '.join(moved.values())}" if moved else None


def difference(module, path, released):
    """Say why a use of `path` that fits the released signature fails today. Return None if none does."""
    first, _, member = path.partition(".")
    owner, name = (getattr(module, first, None), member) if member else (module, first)
    if not _has(owner, name):
        return "is gone"
    if released is None:
        return None
    parameters = _parameters(owner, name)
    return "is not callable" if parameters is None else _refusal(parameters, released)


def print_differences(commit):
    """Print each Python name of a record that does not work as it did. Call this in a process of its own."""
    for place, names in read(commit)["names"].items():
        module = _load(place)
        for path, released in names.items():
            if why := difference(module, path, released):
                print(f"{place}:{path} {why}")


def read(commit):
    return json.loads(Path(__file__).with_name(f"names_{commit}.json").read_text())


def _signatures():
    """Return, by module, the signature of every name and member that the manual shows."""
    recorded = {}

    def add(place, name, members, is_called):
        module, entries = _load(place), recorded.setdefault(place, {})
        found = getattr(module, name)
        signature = _spell(_parameters(module, name))
        entries[name] = signature if not inspect.isclass(found) or is_called(signature or "") else entries.get(name)
        for member in members if inspect.isclass(found) else ():
            if _has(found, member):
                is_method = inspect.isroutine(getattr(found, member, None))
                entries[f"{name}.{member}"] = _spell(_parameters(found, member)) if is_method else None

    for place, names in reference.python_names().items():
        recorded.setdefault(place, {})
        for name, members in names.items():
            add(place, name, members, partial(reference.is_made_by_programs, name, members))
    for program in reference.programs():
        attributes = set(re.findall(r"\.([a-z]\w*)", program, re.IGNORECASE))
        for place, names in reference.imports(program):
            recorded.setdefault(place, {})
            for name in names:
                members = () if place == "edgora" else attributes  # the reference lists all of the SDK's
                add(place, name, members, lambda _, call=f"{name}(", text=program: call in text)
    return {place: dict(sorted(entries.items())) for place, entries in recorded.items()}


def record(commit):
    """Write JSON with one line for each place."""
    parts = {part: {at: " ".join(sorted(words)) for at, words in find().items()} for part, find in WORDS.items()}
    parts["names"] = _signatures()

    def lines(table):
        return "{\n" + ",\n".join(f"{json.dumps(key)}:{value}" for key, value in sorted(table.items())) + "\n}"

    spelt = {part: lines({at: json.dumps(entry) for at, entry in table.items()}) for part, table in parts.items()}
    Path(__file__).with_name(f"names_{commit}.json").write_text(lines(spelt) + "\n")


if __name__ == "__main__":
    record(sys.argv[1])
