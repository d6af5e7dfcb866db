"""Structs whose fields were reordered take positional arguments in the released order."""

import functools
from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from edgora.compat.arguments import to_keywords

__all__ = ["FormerFieldOrder"]

_FIELD_ORDERS = {
    "baas.ddqn.Arguments": (
        "slots copies hidden output gamma rate batch updates_per_slot warm_slots polyak memory epsilon epsilon_last"
        " epsilon_share log_slots tensorboard"
    ),
    "baas.pair_q.Arguments": (
        "slots copies units rate batch updates_per_slot memory epsilon epsilon_last epsilon_share log_slots tensorboard"
    ),
    "baas.qlearning.Arguments": "slots copies alpha gamma epsilon epsilon_last epsilon_share log_slots tensorboard",
    "baas.solution.Score": (
        "problem solver feasible holds objective bound revenue mining ecl served mean_Y slack problems"
    ),
    "baas.solution.Solution": (
        "problem version solver seed wall_s cpu_s objective bound assign request hash reward revenue mining ecl slots"
        " info"
    ),
    "baas.struct_ddqn.Arguments": (
        "slots copies units gamma rate batch updates_per_slot warm_slots polyak memory epsilon epsilon_last"
        " epsilon_share common_draws log_slots tensorboard"
    ),
    "dpe.solution.Score": (
        "problem solver feasible holds objective user_part server_part bound server_gap slack problems"
    ),
    "dpe.solution.Solution": "problem version solver seed objective bound wall_s cpu_s assoc phi gamma b p fu fs info",
    "mta.solution.Score": (
        "problem solver feasible holds objective settlement literal bound gap reward_sum server_utility slack problems"
    ),
    "mta.solution.Solution": (
        "problem version solver seed plan objective bound proven gap reward_sum server_utility wall_s cpu_s info"
        " settlement"
    ),
    "privacy.afterstate.Afterstate": "discount decay copies log_every slots",
    "privacy.deep_q.DdqnVec": (
        "hidden discount copies ratio batch replay lr polyak anew own reward_scale epsilon_first epsilon_last explore"
        " log_every slots"
    ),
    "privacy.deep_q.Drlo": (
        "hidden replay batch lr polyak double reward_scale epsilon_first epsilon_last explore log_every slots"
    ),
    "privacy.model.Constants": (
        "C B D1_lo D1_hi grid usage sigma lambda_ S gamma X F cores kappa P_M P_C r_1 r_0 t_l e_l D_ref tau Q"
    ),
    "privacy.qlearning.Cmdp": (
        "floor online alpha multiplier_first multiplier_step epsilon_first epsilon_last explore log_every slots"
    ),
    "privacy.qlearning.RlPrivacy": "alpha past_beta past_slots epsilon_first epsilon_last explore log_every slots",
    "privacy.qlearning.Rlo": "alpha epsilon_first epsilon_last explore level log_every slots",
    "privacy.solution.Score": "problem solver feasible holds objective bound score slack problems",
    "privacy.solution.Solution": (
        "problem version solver seed wall_s cpu_s objective bound reward privacy cost energy_mj latency_ms score"
        " policy trace info"
    ),
    "tcr.dashf.Aauco": "lift tight outer tol solver",
    "tcr.dashf.Dashf": "whatif lift tight outer fp_iters tol solver",
    "tcr.dashf.Gucro": "outer fp_iters tol solver",
    "tcr.solution.Score": "problem solver feasible holds objective bound T E trust slack problems",
    "tcr.solution.Solution": (
        "problem version solver seed wall_s cpu_s objective bound assoc phi gamma b pu ps fu fs info"
    ),
}
"""The released order of each struct's fields, by its name below `edgora.allocator`.

These structs now inherit some of their fields, and that changed the order.
"""


class FormerFieldOrder(msgspec.StructMeta):
    """A metaclass: the structs in `_FIELD_ORDERS`, and their subclasses, take positional fields in the released order.

    Some released fields have become class attributes. A caller can still pass one. If its value differs from the
    class's, the caller gets an instance of a subclass that overrides the attribute.
    """

    _released: Sequence[str] = ()
    """The struct's field names in the released order. Empty if nothing has changed."""

    def __init__(cls, *args: Any, **kwargs: Any) -> None:  # noqa: N805 - a metaclass
        """Look up the released order when a struct class is defined."""
        super().__init__(*args, **kwargs)
        struct_name = f"{cls.__module__}.{cls.__name__}".removeprefix("edgora.allocator.")
        if struct_name in _FIELD_ORDERS:
            cls._released = _FIELD_ORDERS[struct_name].split()
            setattr(cls, "__reduce__", _pickle_by_name)  # noqa: B010 - mypy forbids the assignment

    def __call__(cls, *args: object, **kwargs: object) -> Any:  # noqa: N805
        """Create an instance of the struct class."""
        if not cls._released:
            return super().__call__(*args, **kwargs)
        fields = cls.__struct_fields__
        newer_fields = [name for name in fields if name not in cls._released]
        values = dict(**to_keywords([*cls._released, *newer_fields], args), **kwargs)
        overrides = []
        for name in cls._released:
            if name in values and name not in fields:  # this field has become a class attribute
                value = values.pop(name)
                if value != getattr(cls, name):
                    overrides.append((name, value))
        if overrides:
            return _subclass_with(cls, tuple(overrides))(**values)
        return super().__call__(**values)


@functools.cache
def _subclass_with(cls: Any, overrides: tuple[tuple[str, object], ...]) -> Any:
    """Return a subclass of the same name, with the class attributes in `overrides`, given as (name, value)."""
    metaclass = type(cls)
    return metaclass(cls.__name__, (cls,), {**dict(overrides), "_original_class": cls})


def _pickle_by_name(struct: Any) -> tuple[Callable[[], object], tuple[()]]:
    """Serve as `__reduce__`. msgspec's own passes fields by position, which `FormerFieldOrder` would misread."""
    cls = vars(type(struct)).get("_original_class", type(struct))  # pickle cannot import a `_subclass_with`
    names = (*struct.__struct_fields__, *struct._released)
    return functools.partial(cls, **{name: getattr(struct, name) for name in names}), ()
