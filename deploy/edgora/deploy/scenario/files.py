"""Finds and reads a scenario's file, and applies the settings of `--set` to it."""

import json
import os
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from edgora.deploy.scenario.model import Scenario
from edgora.deploy.scenario.parsing import SAME_KEYS, parse
from edgora.foundation.decoding import prepared
from edgora.foundation.numpy_values import from_numpy
from edgora.kernels import names as bundled_kernels
from edgora.reading.text import parse_json, parse_toml
from edgora.reading.user_files import SMALL_FILE_BYTES, read_file
from edgora.wire.errors import Refused

PENDING_EDITS = "pending.txt"
"""A file of compose's run folder: what its start has said of edits that are not in force."""

_BUNDLED_FOLDERS = (Path(__file__).parents[1] / "scenarios", Path(__file__).parents[3] / "scenarios")
"""The folder of the bundled scenarios: first its location in a wheel, then in a source checkout."""


def override(tables: dict[str, Any], settings: Sequence[str]) -> dict[str, Any]:
    """Apply `a.b=value` settings to decoded TOML, in place. A value is parsed as JSON, or else taken as a string.

    A number in the path indexes an array of tables: `servers.0.speed` is the speed of the first server.
    """
    for setting in settings:
        path, equals, text = setting.partition("=")
        if not equals:
            raise Refused(f"--set {setting}: expected key=value", field=path)
        try:
            value = msgspec.json.decode(text)
        except msgspec.DecodeError, RecursionError:
            value = text
        *parents, leaf = path.split(".", 2 if path.startswith("fleet.kernels.") else -1)  # as in own.wasm
        table: Any = tables
        for name in parents:
            if isinstance(table, list):  # e.g. servers.0.speed
                is_index = name in map(str, range(len(table)))
                table = table[int(name)] if is_index else None  # None is refused below
            elif name.isdecimal():
                parent_path = path.partition(f".{name}.")[0]
                raise Refused(
                    f"--set {setting}: the scenario has no [[{parent_path}]] tables",
                    field=path,
                    fix="take a scenario file that has them, such as --scenario papers",
                )
            else:
                if name == "policy" and isinstance(table.get(name), str):  # policy.rate gives a named policy an option
                    table[name] = {"model": table[name]}
                table = table.setdefault(name, {})
            if not isinstance(table, dict | list):
                raise Refused(f"--set {setting}: {name} is not a table", field=path)
        if isinstance(table, list):
            raise Refused(f"--set {setting}: {parents[-1]} is not a table", field=path, fix=f"{parents[-1]}.0.{leaf}")
        table[leaf] = value
        if re.fullmatch(r"(device|(groups|servers)\.\d+)\.(kappa|compute_w)", path):  # each replaces the other
            table.pop("compute_w" if leaf == "kappa" else "kappa", None)
        for key, older in SAME_KEYS.items():  # a setting replaces the file's value under either name
            with suppress(KeyError, TypeError):
                if path == f"device.{key}":
                    del tables["fleet"]["planning"][older]
                elif path == f"fleet.planning.{older}":
                    del tables["device"][key]
    return tables


def find_file(name: Path) -> Path:
    """Return `name` if that file exists, else the bundled scenario of that name if there is one, else `name`."""
    candidates = (name, *(folder / f"{name}{suffix}" for folder in _BUNDLED_FOLDERS for suffix in (".toml", "")))
    return next((path for path in candidates if path.is_file()), name)


def _beside(scenario: Path, name: str) -> str:
    """Return the full path of what has this name beside a scenario, or else the name."""
    return str((scenario.parent / name).absolute()) if name and os.path.exists(scenario.parent / name) else name  # noqa: PTH110 - Path.exists raises for a long name


def _lower_keys(value: Any, table: str = "") -> Any:
    """Convert all keys to lower case, recursively, except for the paths in `fleet.kernels`."""
    if isinstance(value, dict):
        paths = {key for key in value if table == ".fleet.kernels" and key.lower() not in bundled_kernels()}
        spellings: dict[str, str] = {}
        for key in value:
            if (other := spellings.setdefault(key.lower(), key)) != key:
                detail = f"the keys {other} and {key} are one, because a scenario ignores letter case"
                raise Refused(detail, field=key, fix="rename or remove one of them")
        return {
            key if key in paths else key.lower(): _lower_keys(inner, f"{table}.{key.lower()}")
            for key, inner in value.items()
        }
    return [_lower_keys(inner) for inner in value] if isinstance(value, list) else value


def _as_setting(key: str, value: object) -> str:
    try:
        return f"{key}={json.dumps(msgspec.to_builtins(value), allow_nan=False)}"
    except TypeError, ValueError:
        raise Refused(f"{key} cannot be {value!r:.60}", field=key, fix="give finite numbers, text or lists") from None


def read_scenario(folder: Path) -> Scenario:
    """Read the scenario that is in force in a run folder."""
    path = folder / "scenario.json"
    tables = parse_json(read_file(path, SMALL_FILE_BYTES, "folder"), dict[str, Any], str(path), "folder")
    tables.setdefault("paced", not tables.get("servers"))  # before there was this key, the built-in city was paced
    return msgspec.convert(tables, prepared(Scenario))


def load(path: Path | None, settings: Sequence[str] | Mapping[str, object] = ()) -> Scenario:
    """Load a scenario from a file or by bundled name, and apply `--set` overrides. None gives the default scenario.

    `settings` are texts such as "fleet.ues=8", or values by their keys. A run folder gives the scenario in force there.
    """
    if isinstance(settings, Mapping):
        settings = [_as_setting(key, value) for key, value in from_numpy(settings).items()]
    tables: dict[str, Any] = {}
    if path is not None:
        path = find_file(path)
        if os.path.isfile(path / "scenario.json"):  # noqa: PTH113 - Path.is_file raises for a long name
            if settings:
                detail = f"all services follow the scenario of {path}, so --set cannot change it for one"
                raise Refused(detail, field="set", fix="edit the scenario's file, and start the platform again")
            return read_scenario(path)
        tables = _lower_keys(parse_toml(read_file(path, SMALL_FILE_BYTES, "scenario"), f"scenario {path}", "scenario"))
        if path.is_file() and not path.stat().st_size:
            raise Refused(
                f"scenario {path} is empty", field="scenario", fix="leave --scenario out for the default city"
            )
        if isinstance(models := tables.get("models"), list):
            tables["models"] = [_beside(path, model) if isinstance(model, str) else model for model in models]
    scenario = parse(override(tables, settings))
    if path is None:
        return scenario
    shares = scenario.fleet.kernels
    kernels = {key if key in bundled_kernels() else _beside(path, key): share for key, share in shares.items()}
    return msgspec.structs.replace(scenario, fleet=msgspec.structs.replace(scenario.fleet, kernels=kernels))
