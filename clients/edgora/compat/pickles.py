"""Pickles of earlier releases open although their classes have gained fields.

A frozen dataclass with slots is pickled as a list of its values. Python leaves the fields beyond that list unset.
"""

from types import ModuleType
from typing import Any

__all__ = ["accept_shorter_states"]

_PACKAGES = ("edgora.client.", "edgora.wire.rest.", "edgora.compute.limits", "edgora.ports.runner")
"""Where the classes are whose instances a user's program holds."""

_INSERTED = {"Task": (18, {"settling"}), "Status": (28, {"chain_trouble", "chain_missing"})}
"""The classes that gained fields before their last one: the former number of fields, and those that were inserted."""


def accept_shorter_states(module: ModuleType) -> None:
    if module.__name__.startswith(_PACKAGES):
        for cls in vars(module).values():
            is_own = isinstance(cls, type) and cls.__module__ == module.__name__
            if is_own and {"__dataclass_fields__", "__setstate__"} <= vars(cls).keys():
                cls.__setstate__ = _set_state


def _set_state(self: Any, state: list[object]) -> None:
    from dataclasses import MISSING, fields

    count, inserted = _INSERTED.get(type(self).__name__, (0, set()))
    names = [field.name for field in fields(self) if len(state) != count or field.name not in inserted]
    values = dict(zip(names, state, strict=False))
    for field in fields(self):
        if field.name not in values:
            values[field.name] = field.default if field.default_factory is MISSING else field.default_factory()
        object.__setattr__(self, field.name, values[field.name])
