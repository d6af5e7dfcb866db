"""Makes a model of the city from what a scenario says: a name, a file or `module:object`, with its settings."""

import importlib
import inspect
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from edgora.allocator.formats.files import read_settings
from edgora.city.settings import Model
from edgora.wire.errors import Refused

_USERS_OWN = re.compile(r"[A-Za-z_][\w.]*:[A-Za-z_][\w.]*")


class Kind(NamedTuple):
    """A kind of model, such as mobility."""

    built_in: Mapping[str, type[Any]]
    """The structs by name. The one named `file` reads files, and has the field `file`."""
    methods: tuple[str, ...]
    """What a user's model must have. An entry may offer a choice, as in "this or that"."""


def make_model(kind: Kind, model: Model, field: str) -> Any:
    """Return the model that the scenario's key `field` describes. Raises Refused."""
    settings = {"model": model} if isinstance(model, str) else dict(model)
    name = settings.pop("model", "file" if "file" in settings else next(iter(kind.built_in)))
    if isinstance(name, str) and name not in kind.built_in:
        if _USERS_OWN.fullmatch(name):
            return _users_model(kind, name, settings, field)
        if "file" in kind.built_in and ("." in name or "/" in name):
            name, settings = "file", {**settings, "file": name}
    if not isinstance(name, str) or name not in kind.built_in:
        names = ", ".join("a file's path" if known == "file" else known for known in kind.built_in)
        raise Refused(f"{field} is {name!r}, which is no model", field=field, fix=f"use {names}, or module:object")
    try:
        return read_settings(settings, kind.built_in[name], f"{field} ({name})")
    except Refused as error:
        error.field = f"{field}.{error.field}" if error.field in settings else field
        raise


def _as_spelt_by(target: Any, settings: Mapping[str, Any]) -> dict[str, Any]:
    """A scenario's keys are read in lower case, and a user's parameter may be called V."""
    parameters: list[str] = []
    with suppress(TypeError, ValueError):  # some built-in classes have no signature
        parameters = list(inspect.signature(target).parameters)
    spelling = {name.lower(): name for name in parameters}
    return {key if key in parameters else spelling.get(key, key): value for key, value in settings.items()}


def _users_model(kind: Kind, name: str, settings: dict[str, Any], field: str) -> Any:
    module, _, attribute = name.partition(":")
    try:
        target: Any = importlib.import_module(module)
        for part in attribute.split("."):
            target = getattr(target, part)
        model = target(**_as_spelt_by(target, settings)) if isinstance(target, type) or settings else target
    except Exception as error:  # a user's module may raise anything
        detail = f"{field} is {name!r}, which cannot be made: {type(error).__name__}: {error}"
        is_missing = isinstance(error, ModuleNotFoundError) and error.name == module.partition(".")[0]
        fix = f"put {module}.py into the working directory" if is_missing else f"check {attribute} and its options"
        raise Refused(detail, field=field, fix=fix) from error
    for method in kind.methods:
        if not any(callable(getattr(model, one, None)) for one in method.split(" or ")):
            raise Refused(f"{field} is {name!r}, which has no method {method}", field=field, fix="see docs/city.md")
    return model
