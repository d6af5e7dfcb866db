"""Makes a method of either client from an operation (see `operations`)."""

import inspect
from collections.abc import Callable, Coroutine, Mapping
from typing import Any, Concatenate, TypeVar


def to_its_end[T](operation: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that blocks wherever it awaits. It needs no event loop, and disturbs none that is running."""
    try:
        operation.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    except RuntimeError as error:
        if error.args != ("coroutine raised StopIteration",) or error.__cause__ is None:
            raise
        raised = error.__cause__  # by the user's function, and its caller expects it as it was
    else:
        raised = AssertionError("an operation of the blocking client has waited for an event loop")
    raise raised


def documented_by[Method: Callable[..., Any]](flow: Callable[..., Any]) -> Callable[[Method], Method]:
    """For an operation that only puts the client's limits around a flow."""

    def document(operation: Method) -> Method:
        operation.__doc__ = flow.__doc__
        return operation

    return document


def at_once[**P, T](
    operation: Callable[Concatenate[Any, P], T], types: Mapping[str, Any]
) -> Callable[Concatenate[Any, P], T]:
    """Return the method for an operation that waits for nothing, which is the same in both clients."""

    def method(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return operation(self._operations, *args, **kwargs)

    return described_as(method, operation, types)


def described_as[Method: Callable[..., Any]](
    method: Method, operation: Callable[..., Any], types: Mapping[str, object]
) -> Method:
    """Give a method an operation's name, docstring and signature, with a client's `types` for the type variables."""

    def own(hint: object) -> object:
        return types.get(hint.__name__, hint) if isinstance(hint, TypeVar) else hint

    signature = inspect.signature(operation)
    parameters = [one.replace(annotation=own(one.annotation)) for one in signature.parameters.values()]
    method.__name__ = method.__qualname__ = operation.__name__
    method.__doc__ = operation.__doc__
    vars(method)["__signature__"] = inspect.Signature(parameters, return_annotation=own(signature.return_annotation))
    return method
