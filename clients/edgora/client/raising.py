"""Lets a user's exception pass through the client, also one that refuses assignments, as a frozen dataclass does.

`contextlib`'s decorators assign to `__traceback__`, and `BaseException.add_note` to `__notes__`. Such an exception would
then give way to a FrozenInstanceError. So use these wherever a user's function, callback or `with` block may raise.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Generator, Iterator
from contextlib import AbstractAsyncContextManager
from functools import partial, wraps
from types import TracebackType
from typing import cast

from edgora.wire.errors import EdgoraError


def add_note(error: BaseException, note: str) -> None:
    vars(error)["__notes__"] = [*getattr(error, "__notes__", ()), note]


def contextmanager[**P, T](function: Callable[P, Iterator[T]]) -> Callable[P, "_Block[T]"]:
    @wraps(function)
    def block(*args: P.args, **kwargs: P.kwargs) -> _Block[T]:
        return _Block(partial(function, *args, **kwargs))

    return block


def asynccontextmanager[**P, T](function: Callable[P, AsyncIterator[T]]) -> Callable[P, AbstractAsyncContextManager[T]]:
    @wraps(function)
    def block(*args: P.args, **kwargs: P.kwargs) -> AbstractAsyncContextManager[T]:
        return _AsyncBlock(function(*args, **kwargs))

    return block


class _Block[T]:
    def __init__(self, make: Callable[[], Iterator[T]]) -> None:
        self._make, self._steps = make, cast("Generator[T]", make())

    def __call__[**P, R](self, function: Callable[P, R]) -> Callable[P, R]:
        """Decorate a function, so that each of its calls has a block of its own."""

        @wraps(function)
        def inside(*args: P.args, **kwargs: P.kwargs) -> R:
            with _Block(self._make):
                return function(*args, **kwargs)

        return inside

    def __enter__(self) -> T:
        return next(self._steps)

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool | None:
        try:
            next(self._steps) if error is None else self._steps.throw(error)
        except StopIteration as end:
            return end is not error
        except BaseException as raised:
            if error is None or not _is_passed_on(error, raised):
                raise
            error.with_traceback(trace)
            return False
        raise RuntimeError("a context manager has yielded twice")


class _AsyncBlock[T]:
    def __init__(self, steps: AsyncIterator[T]) -> None:
        self._steps = cast("AsyncGenerator[T]", steps)

    async def __aenter__(self) -> T:
        return await anext(self._steps)

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool | None:
        try:
            await (anext(self._steps) if error is None else self._steps.athrow(error))
        except StopAsyncIteration as end:
            return end is not error
        except BaseException as raised:
            if error is None or not _is_passed_on(error, raised):
                raise
            error.with_traceback(trace)
            return False
        raise RuntimeError("a context manager has yielded twice")


def _is_passed_on(error: BaseException, raised: BaseException) -> bool:
    """Python wraps the end of an iteration in a RuntimeError when it leaves a generator."""
    is_wrapped = isinstance(error, StopIteration | StopAsyncIteration) and type(raised) is RuntimeError
    return raised is error or (is_wrapped and raised.__cause__ is error)


@contextmanager
def fix_shown() -> Iterator[None]:
    """Put an error's fix into its traceback, which is all that a user at a prompt sees."""
    try:
        yield
    except EdgoraError as error:
        if error.fix and not any(error.fix in text for text in (str(error), *getattr(error, "__notes__", ()))):
            add_note(error, f"fix: {error.fix}")
        raise
