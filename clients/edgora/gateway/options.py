"""The options of a request, which stand in its URL."""

from collections.abc import Callable
from typing import Annotated, Any, Literal

from pydantic import BaseModel, ConfigDict, Field, model_validator

from edgora import kernels
from edgora.client.tools import LIMITS
from edgora.wire.errors import Refused

_PAGE, _MAX_PAGE = 50, 200
"""As on a node."""

_Seconds = Annotated[float, Field(gt=0, le=86_400)]


class Limits(BaseModel):
    """The limits of the SDK under the same names, and the choice of a channel."""

    verify: bool | None = Field(
        default=None,
        description="By default, several servers compute the same: before the answer, or after it in a channel or a "
        "stream. `true` insists on before. `false` accepts one server's word, and pays for one run.",
    )
    max_cost: str | None = Field(default=None, description="The most to pay, such as `5000gwei`.")
    max_price: str | None = Field(default=None, description="The highest price, in gwei per Mfuel, or `lowest`.")
    price: str | None = Field(default=None, description="The price to offer, in gwei per Mfuel.")
    seconds: _Seconds | None = Field(default=None, description="The most processor time.")
    deadline: _Seconds | None = Field(
        default=None,
        description="Stop a task after this many seconds. It is free if its server was late. If it has had its processor "
        "time by then, that time is paid, up to `max_cost` and the gateway's limit.",
    )
    memory: str | None = Field(default=None, description="The most memory, such as `1GB`.")
    runtime: str | None = Field(default=None, description="`sandbox`, `native`, or for Python an environment.")
    channel: bool | None = Field(
        default=None,
        description="Answer in one round trip, on one server's signed word, which is checked seconds later. "
        "The default is the gateway's `--channels`.",
    )
    servers: Literal["members", "any"] | None = Field(
        default=None,
        description="By default, only validators and admitted servers read input and result. With `any` and "
        "`verify=false`, any seller may.",
    )

    def keywords(self, *without: str) -> dict[str, Any]:
        """Return the limits that are set, as the SDK's operations take them."""
        return self.model_dump(include=set(LIMITS).difference(without), exclude_defaults=True)


class RunOptions(Limits):
    """Further parameters are those of a kernel or a ready model, such as `radius` or `top`, or a program's `seed`."""

    model_config = ConfigDict(extra="allow")

    wait: bool = Field(default=True, description="`false` answers at once, with a job.")
    arg: list[str] = Field(default=[], description="An argument of a program; may be repeated.")
    env: list[str] = Field(default=[], description="A variable of a program, as `NAME=VALUE`; may be repeated.")
    output: str | None = Field(
        default=None, description="Answer with this file of a program, not with its standard output."
    )

    def refuse(self, what: str, *names: str, fix: str = "/docs lists the options") -> None:
        """Raise Refused if one of these options is given."""
        for name in names:
            if getattr(self, name, None) not in (None, []) or name in (self.model_extra or {}):
                raise Refused(f"{what} has no option {name[:80]!r}", field=name[:80], fix=fix)


class KernelOption(BaseModel):
    """A whole number that a kernel takes."""

    name: str
    description: str
    default: int
    minimum: int
    maximum: int | None = Field(description="Null if it is that of the option's type.")


def kernel_options(kernel: str) -> list[KernelOption]:
    """Arguments without a default are no options: they follow from the body."""
    return [
        KernelOption(name=one.name, description=one.meaning, default=one.default, minimum=one.least, maximum=one.most)
        for one in kernels.load(kernel).manifest.arguments
        if one.default is not None
    ]


class ListQuery(BaseModel, extra="forbid"):
    """The paging of a list. A subclass adds its filters."""

    limit: int | None = Field(default=None, ge=1, le=_MAX_PAGE, description="The most items of a page.")
    cursor: str | None = Field(default=None, description="`cursor` of the previous page.")

    @model_validator(mode="before")
    @classmethod
    def _without_unknown(cls, given: dict[str, Any]) -> dict[str, Any]:
        for name in given.keys() - cls.model_fields.keys():
            fix = f"use {', '.join(cls.model_fields)}"
            raise Refused(f"this list takes no parameter {name[:60]!r}", field=name[:60], fix=fix)
        return given

    @property
    def is_paged(self) -> bool:
        return self.limit is not None or self.cursor is not None

    def admits(self, **fields: object) -> bool:
        return all(getattr(self, name) in {None, value} for name, value in fields.items())

    def page[T](self, rest: list[T], cursor_of: Callable[[T], str]) -> tuple[list[T], str | None]:
        """Return the first of the items after the cursor, and the next cursor."""
        items = rest[: self.limit or _PAGE]
        return items, cursor_of(items[-1]) if len(rest) > len(items) else None
