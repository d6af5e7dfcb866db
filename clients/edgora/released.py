"""Keeps the calls of earlier releases working where arguments have changed. For module names, see `renamed`.

Each decorator leaves what it was given in the attribute `released`, which `tests/released` reads.
"""

import functools
import inspect
from collections.abc import Callable, Sequence
from typing import Any, TypeVar, cast

import msgspec

__all__ = ["ReleasedFields", "released_call", "released_keywords", "released_order"]

F = TypeVar("F", bound=Callable[..., Any])

_FIELDS = {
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
"""The released order of fields of the structs below `edgora.allocator` that now inherit some of their fields."""


def _wrap(function: F, call: Callable[..., Any], released: object) -> F:
    vars(functools.update_wrapper(call, function))["released"] = released
    return cast(F, call)


def _by_name(names: Sequence[str], args: Sequence[object]) -> dict[str, object]:
    if len(args) > len(names):
        raise TypeError(f"{len(args)} positional arguments were given for: {', '.join(names)}")
    return dict(zip(names, args, strict=False))


def released_keywords(**today: str) -> Callable[[F], F]:
    """Accept the old names of arguments too: `@released_keywords(old="new")`."""

    def decorate(function: F) -> F:
        def call(*args: object, **kwargs: object) -> object:
            for old in kwargs.keys() & today if kwargs else ():
                if today[old] in kwargs:
                    raise TypeError(f"{old} is the old name of {today[old]}: give only one of them")
                kwargs[today[old]] = kwargs.pop(old)
            return function(*args, **kwargs)

        return _wrap(function, call, today)

    return decorate


def released_order(order: str) -> Callable[[F], F]:
    """Take the positional arguments of a function or a constructor in this order, whatever its signature says."""
    names = order.split()

    def decorate(target: F) -> F:
        function: Any = vars(target).get("__init__", target)
        own = 0 if function is target else 1  # a constructor's `self`

        def call(*args: object, **kwargs: object) -> object:
            return function(*args[:own], **_by_name(names, args[own:]), **kwargs)

        if own:
            setattr(target, "__init__", _wrap(function, call, names))  # noqa: B010 - mypy forbids the assignment
            return target
        return _wrap(target, call, names)

    return decorate


def released_call(old: Callable[..., Any]) -> Callable[[F], F]:
    """Hand the calls that fit the signature of `old` over to it. No call may fit both signatures."""
    signature = inspect.signature(old)

    def decorate(function: F) -> F:
        def call(*args: object, **kwargs: object) -> object:
            try:
                signature.bind(*args, **kwargs)
            except TypeError:
                chosen: Callable[..., object] = function
            else:
                chosen = old
            return chosen(*args, **kwargs)

        return _wrap(function, call, old)

    return decorate


class ReleasedFields(msgspec.StructMeta):
    """The metaclass by which the structs in `_FIELDS`, and their subclasses, take their fields in the released order.

    A released field that is now a class attribute can still be given. The struct is then of a subclass with that value.
    """

    _released: Sequence[str] = ()

    def __init__(cls, *args: Any, **kwargs: Any) -> None:  # noqa: N805 - a metaclass
        super().__init__(*args, **kwargs)
        if order := _FIELDS.get(f"{cls.__module__}.{cls.__name__}".removeprefix("edgora.allocator.")):
            cls._released = order.split()
            setattr(cls, "__reduce__", _reduce)  # noqa: B010 - mypy forbids the assignment

    def __call__(cls, *args: object, **kwargs: object) -> Any:  # noqa: N805
        if not cls._released:
            return super().__call__(*args, **kwargs)
        fields = cls.__struct_fields__
        values = dict(**_by_name(list(dict.fromkeys([*cls._released, *fields])), args), **kwargs)
        given = [(name, values.pop(name)) for name in cls._released if name in values and name not in fields]
        changed = tuple((name, value) for name, value in given if value != getattr(cls, name))
        return _variant(cls, changed)(**values) if changed else super().__call__(**values)


@functools.cache
def _variant(cls: Any, attributes: tuple[tuple[str, object], ...]) -> Any:
    return type(cls)(cls.__name__, (cls,), {**dict(attributes), "_variant_of": cls})


def _reduce(struct: Any) -> tuple[Callable[[], object], tuple[()]]:
    """Pickle by name, because msgspec would pass the fields in today's order."""
    cls = vars(type(struct)).get("_variant_of", type(struct))
    names = (*struct.__struct_fields__, *struct._released)  # noqa: SLF001 - of this module's metaclass
    return functools.partial(cls, **{name: getattr(struct, name) for name in names}), ()
