"""The limits of the SDK as options, which every command that has work done takes."""

import functools
import inspect
from collections.abc import Callable
from dataclasses import dataclass, fields
from typing import Annotated, Any

import typer

from edgora.client.tools import LIMITS, Limits


def limit_option(name: str, text: str, metavar: str | None = None) -> Any:
    return typer.Option(name, help=text, metavar=metavar, rich_help_panel="Limits")


Memory = Annotated[
    str | None, limit_option("--memory", "The most memory, such as 1GB. Default: raised as needed.", "SIZE")
]


@dataclass(frozen=True, kw_only=True)
class LimitOptions:
    """One field for each of the SDK's `LIMITS`."""

    seconds: Annotated[
        float | None, limit_option("--seconds", "The most processor time. Default: what servers allow.")
    ] = None
    memory: Memory = None
    max_cost: Annotated[
        str | None, limit_option("--max-cost", "The most to pay in all, such as 0.001 ETH.", "AMOUNT")
    ] = None
    max_price: Annotated[
        str | None,
        limit_option(
            "--max-price",
            "Highest price, in gwei per Mfuel, such as 0.02, or `lowest`. Default: twice the median ask.",
            "PRICE",
        ),
    ] = None
    price: Annotated[str | None, limit_option("--price", "The price to offer, in gwei per Mfuel.", "PRICE")] = None
    verify: Annotated[
        bool | None,
        limit_option(
            "--verify/--no-verify",
            "With --no-verify, the result is one server's word. Default: f + 1 servers compute it, and each is paid.",
        ),
    ] = None
    deadline: Annotated[
        float | None,
        limit_option(
            "--deadline",
            "Stop a task after this many seconds. It is free if its server was late. If it has had its processor time by "
            "then, that time is paid, up to the quote's maximum cost.",
        ),
    ] = None
    runtime: Annotated[
        str | None,
        limit_option("--runtime", "sandbox, native, or for Python an environment. Default: as the work needs.", "NAME"),
    ] = None
    servers: Annotated[
        str | None,
        limit_option(
            "--servers",
            "With `any` and --no-verify, any server may read input and result. Default: only trusted servers.",
            "members|any",
        ),
    ] = None

    def keywords(self, *without: str) -> dict[str, Any]:
        """Return the limits as the SDK's operations take them."""
        given = {name: getattr(self, name) for name in LIMITS if name not in without}
        for name in ("max_price", "price"):  # a whole price stays a number in documents
            if (given.get(name) or "").isdecimal():
                given[name] = int(given[name])
        return given


def parameters_of(options: type[LimitOptions]) -> list[inspect.Parameter]:
    kind = inspect.Parameter.POSITIONAL_OR_KEYWORD
    return [inspect.Parameter(each.name, kind, default=each.default, annotation=each.type) for each in fields(options)]


def takes_limits[T](command: Callable[..., T]) -> Callable[..., T]:
    """Let typer see the fields of `LimitOptions` in place of a command's first parameter."""
    signature = inspect.signature(command)

    @functools.wraps(command)
    def run(**given: Any) -> T:
        limits = LimitOptions(**{name: given.pop(name) for name in LIMITS})
        Limits().tightened(limits.keywords())  # raises Refused, before a model is downloaded
        return command(limits, **given)

    _, *others = signature.parameters.values()
    vars(run)["__signature__"] = signature.replace(parameters=[*others, *parameters_of(LimitOptions)])
    return run
