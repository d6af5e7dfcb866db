"""Answers work that is given to the wrong method, such as a function to `submit`, with the method that takes it."""

import inspect
import os
from collections.abc import Callable
from functools import wraps
from typing import Any, NamedTuple, cast

from edgora.client.account.orders import Order
from edgora.client.maps.kernels import KernelWork
from edgora.client.programs.program import Program
from edgora.client.raising import fix_shown
from edgora.kernels import names
from edgora.wire.errors import Refused


class _Advice(NamedTuple):
    kind: str
    fix: str


def takes[Operation: Callable[..., Any]](*kinds: Any) -> Callable[[Operation], Operation]:
    """Make an operation raise Refused if its first argument is none of `kinds`, but work that another method takes.

    It looks before Python binds the arguments, because those that were meant for a function would not fit. Plain data,
    as in `submit(f(x))`, is refused too. Any other object is left to the operation.
    """

    def decorate(operation: Operation) -> Operation:
        _, field, *_ = inspect.signature(operation).parameters

        @wraps(operation)
        def checked(self: Any, /, *args: Any, **keywords: Any) -> Any:
            work = args[0] if args else keywords.get(field)
            if isinstance(work, kinds):
                return operation(self, *args, **keywords)
            advice = _advice(work, is_async=hasattr(self.client, "aclose"))
            if advice is None and args and Callable not in kinds and not hasattr(work, "__dict__"):
                fix = "to have f(x) computed, give f and x apart, as in call(f, x)"
                advice = _Advice(f"a plain {type(work).__name__}", fix)
            if advice:
                with fix_shown():
                    detail = f"`{operation.__name__}` does not take {advice.kind}: {advice.fix}"
                    raise Refused(detail, field=field, fix=advice.fix)
            return operation(self, *args, **keywords)

        return cast("Operation", checked)

    return decorate


def _advice(work: object, *, is_async: bool) -> _Advice | None:
    """Return what kind of work this is and how to run it, or None if it is no work."""
    edge = "await edge" if is_async else "edge"
    if isinstance(work, Order):
        return _Advice("an Order", f"write {edge}.compute(order), or {edge}.quote(order) for its cost")
    if isinstance(work, Program):
        return _Advice("a Program", f"write {edge}.run(program), or {edge}.plan(program) for its cost")
    if isinstance(work, KernelWork):
        return _Advice("a kernel", f"write {edge}.run(work, Path(file))")
    if isinstance(work, str) and work in names():
        return _Advice("a kernel's name", f'write {edge}.run("{work}", Path(file)), or edge.map("{work}", paths)')
    if isinstance(work, os.PathLike) or (isinstance(work, str) and os.path.isfile(work)):  # noqa: PTH113 - it never raises
        return _Advice("a path", f"write {edge}.run(Program(path)), or {edge}.run(kernel, Path(file)) for an input")
    if isinstance(work, bytes) and work.startswith(b"\0asm"):
        return _Advice("a module's bytes", f"write {edge}.run(Program(module))")
    if callable(work):
        f = _name_of(work)
        future = f"asyncio.create_task(edge.call({f}, x))" if is_async else f"edge.executor().submit({f}, x)"
        fix = f"write {edge}.call({f}, x) for its value, edge.map({f}, items) for many, or {future} for a future"
        return _Advice("a function", fix)
    return None


def _name_of(function: object) -> str:
    """Only what `def` has made has a name by which the user can write it."""
    return function.__name__ if inspect.isfunction(function) and function.__name__.isidentifier() else "f"
