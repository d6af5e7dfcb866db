"""The task of `Client.call`: tells its options from the function's keywords, and checks the arguments."""

import functools
import inspect
from annotationlib import Format
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from edgora.client.functions.calls.function import Function, runtime_for
from edgora.client.functions.calls.outcomes import Batch, Outcome
from edgora.client.functions.calls.seeds import Seeds
from edgora.client.limits import CHOICES, LIMITS
from edgora.client.programs.environments import SANDBOX, checked_choice
from edgora.client.programs.program import checked_acceptance
from edgora.client.raising import add_note, contextmanager
from edgora.wire.errors import Refused

_OF_LIMITED = (*LIMITS, *CHOICES)
_OPTIONS = (*_OF_LIMITED, "packages", "files", "outputs", "seed")
"""The keywords that `call` takes for itself. One more would refuse the calls of functions that get it today."""


def single_call(
    function: Callable[..., Any],
    args: tuple[Any, ...],
    keywords: Mapping[str, Any],
    *,
    runtime: str | None = SANDBOX,
    unpickle: bool = False,
    accept_differences: bool | None = None,
    seeds: Seeds | None = None,
) -> Batch:
    """Return the task of `Client.call`, whose `keywords` are its own options and the function's arguments together."""
    options = {name: keywords[name] for name in _OPTIONS if name in keywords}
    for name in options:
        if _accepts(function, args, name):
            own = (
                f"edge.limited({name}=...).call(f, ...)" if name in _OF_LIMITED else f"call(lambda: f(...), {name}=...)"
            )
            fix = f"for the function, write call(functools.partial(f, {name}=...), ...); for call, write {own}"
            raise Refused(f"{name}= is an option of call, and the function may take it too", field=name, fix=fix)
    kwargs = {name: value for name, value in keywords.items() if name not in options}
    asked = options.pop("runtime", None)
    runtime = runtime_for(runtime if asked is None else checked_choice(asked), options.get("cores"))
    if inspect.isfunction(function) or inspect.ismethod(function) or isinstance(function, functools.partial):
        _check_arguments(function, args, kwargs)
    packages, files, outputs = (options.pop(name, ()) for name in ("packages", "files", "outputs"))
    accepts = bool(checked_acceptance(options.get("accept_differences", accept_differences)))
    manner: dict[str, Any] = {"runtime": runtime, "unpickle": unpickle, "accepts_differences": accepts}
    captured = Function(function, packages, files, calls="one", outputs=outputs, **manner)
    captured, item = captured.route(args, kwargs)
    batch = captured.batch([item], **options)
    batch.program.chosen_runtime = asked
    if batch.program.is_fresh:
        batch.program.seeds = (seeds or Seeds()).take(captured.drawn_from)

    def native_repeat(outcome: Outcome) -> Batch | None:
        if (successor := captured.successor_after(outcome.error)) is None:
            return None
        repeat = successor.batch([item], **options)
        repeat.program.seeds = batch.program.seeds
        return repeat

    return batch._replace(native_repeat=native_repeat)


@contextmanager
def fixes_for(function: Callable[..., Any], args: tuple[Any, ...]) -> Iterator[None]:
    """Say how to follow a fix that names a keyword which `call` would refuse for this function."""
    try:
        yield
    except Refused as error:
        if error.fix and (name := error.field) in {"files", "outputs"} and _accepts(function, args, name):
            way = f"the function may take {name}= too, so write call(lambda: f(...), {name}=...)"
            error.fix += f"; {way}"
            add_note(error, way)
        raise


def _accepts(function: Callable[..., Any], args: tuple[Any, ...], keyword: str) -> bool:
    """Whether the function could take this keyword after these arguments."""
    if isinstance(function, functools.partial):
        return keyword not in function.keywords and _accepts(function.func, (*function.args, *args), keyword)
    try:
        signature = inspect.signature(function, follow_wrapped=False, annotation_format=Format.STRING)
        signature.bind_partial(*args, **{keyword: None})
        if keyword in signature.parameters:
            return True
    except TypeError:
        return False
    except ValueError, NameError:  # it has no signature, as `timedelta`
        pass
    inner = getattr(function, "__wrapped__", None)  # a decorator passes on what it does not name
    return inner is None or _accepts(inner, (), keyword)


def _check_arguments(function: Callable[..., Any], args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> None:
    """Raise what Python would for arguments that do not fit, before the call is paid for."""
    try:
        signature = inspect.signature(function, follow_wrapped=False, annotation_format=Format.STRING)
    except ValueError:  # a partial of a built-in
        return
    signature.bind(*args, **kwargs)
