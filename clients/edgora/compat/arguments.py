"""Decorators that make a function accept the calls of earlier releases.

accepts_former_keywords  an argument was renamed
accepts_former_order     positional arguments were reordered, or became keyword-only
accepts_former_call      the arguments changed altogether, and an adapter function converts the old ones
passes_through           only the values tell an old call from a new one

Each decorator stores what it knows of the old signature in the wrapper's attribute `released`, for `tests/released`.
"""

import functools
from collections.abc import Callable, Sequence
from typing import Any, TypeVar, cast

__all__ = ["accepts_former_call", "accepts_former_keywords", "accepts_former_order", "passes_through", "to_keywords"]

F = TypeVar("F", bound=Callable[..., Any])


def _disguise(wrapper: Callable[..., Any], *, as_function: F, released: object) -> F:
    """Give `wrapper` the name, docstring and type of `as_function`, and the attribute `released`."""
    functools.update_wrapper(wrapper, as_function)
    vars(wrapper)["released"] = released
    return cast(F, wrapper)


def to_keywords(names: Sequence[str], args: Sequence[object]) -> dict[str, object]:
    """Pair positional arguments with their names. Raises TypeError if there are more arguments than names."""
    if len(args) > len(names):
        raise TypeError(f"{len(args)} positional arguments were given for: {', '.join(names)}")
    return dict(zip(names, args, strict=False))


def accepts_former_keywords(**new_names: str) -> Callable[[F], F]:
    """Accept the old names of arguments too: `@accepts_former_keywords(old="new")`."""

    def decorate(function: F) -> F:
        def wrapper(*args: object, **kwargs: object) -> object:
            if kwargs:  # a shortcut for positional calls
                for old in kwargs.keys() & new_names:
                    new = new_names[old]
                    if new in kwargs:
                        raise TypeError(f"{old} is the old name of {new}: give only one of them")
                    kwargs[new] = kwargs.pop(old)
            return function(*args, **kwargs)

        return _disguise(wrapper, as_function=function, released=new_names)

    return decorate


def accepts_former_order(order: str) -> Callable[[F], F]:
    """Take positional arguments in this order, whatever the signature says: `@accepts_former_order("first second")`.

    Decorate a function, or a class that defines `__init__`.
    """
    names = order.split()

    def decorate(target: F) -> F:
        constructor: Any = vars(target).get("__init__")

        def function_wrapper(*args: object, **kwargs: object) -> object:
            return target(**to_keywords(names, args), **kwargs)

        def constructor_wrapper(self: object, /, *args: object, **kwargs: object) -> None:
            constructor(self, **to_keywords(names, args), **kwargs)

        if constructor is None:
            return _disguise(function_wrapper, as_function=target, released=names)
        new_constructor = _disguise(constructor_wrapper, as_function=constructor, released=names)
        setattr(target, "__init__", new_constructor)  # noqa: B010 - mypy forbids the assignment
        return target

    return decorate


def accepts_former_call(adapter: Callable[..., Any]) -> Callable[[F], F]:
    """Send the calls that fit the signature of `adapter` to it, and all others to the decorated function.

    `adapter` has the released signature. No call may fit both signatures.
    """
    import inspect  # slow to import, and few modules have such a call

    old_signature = inspect.signature(adapter)

    def decorate(function: F) -> F:
        def wrapper(*args: object, **kwargs: object) -> object:
            try:
                old_signature.bind(*args, **kwargs)
            except TypeError:
                callee: Callable[..., object] = function
            else:
                callee = adapter
            return callee(*args, **kwargs)

        return _disguise(wrapper, as_function=function, released=adapter)

    return decorate


def passes_through(adapter: Callable[..., Any]) -> Callable[[F], F]:
    """Send all calls to `adapter`, with the decorated function as an additional first argument."""

    def decorate(function: F) -> F:
        def wrapper(*args: object, **kwargs: object) -> object:
            return adapter(function, *args, **kwargs)

        return _disguise(wrapper, as_function=function, released=functools.partial(adapter, function))

    return decorate
