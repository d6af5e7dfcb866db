"""REST resources of development chains: device positions, the papers in use, and the faucet. `wire.rest` lists the routes.

A fleet of simulated devices tells the nodes its positions and, as `parts`, the research papers whose methods it uses, so
that a web page can show them. Neither the ledger nor the offers carry this data, because in production it is private.
The faucet gives an address a deposit, so that a first task needs no funded wallet.
"""

from dataclasses import dataclass, field
from typing import Annotated

import msgspec

from edgora.wire.rest.shapes import STRICT, Hex20, Hex32, Shape, Wei

_MAX_METRES = 1e6
_MAX_POSITIONS = 256
"""The most positions in one report. At about 100 bytes each, a report fits the default limit on request bodies."""
_MAX_PAPERS = 16
_MAX_NAME_CHARS = 40
_MAX_SUMMARY_CHARS = 200
_SHORT_HEX = "^0x([0-9a-f]{2}){0,256}$"
# Each limit is given twice: `Meta` is for msgspec, and `Shape` for pydantic.
Metres = Annotated[
    float, msgspec.Meta(ge=-_MAX_METRES, le=_MAX_METRES), Shape(ge=-_MAX_METRES, le=_MAX_METRES, allow_inf_nan=False)
]


@dataclass(frozen=True, slots=True, kw_only=True)
class Position:
    __pydantic_config__ = STRICT
    ue: Hex20
    x_m: Metres
    y_m: Metres
    server: Annotated[int, msgspec.Meta(ge=0, le=65_535), Shape(ge=0, le=65_535)] | None = None
    """The server whose radio serves it now; null outside a scenario's city."""
    battery: Annotated[float, msgspec.Meta(ge=0, le=1), Shape(ge=0, le=1)] | None = None
    """The share of its charge that is left; null outside a scenario's city."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PaperPart:
    """A summary of what one paper's method has done in a fleet."""

    __pydantic_config__ = STRICT
    paper: Annotated[
        str, msgspec.Meta(min_length=1, max_length=_MAX_NAME_CHARS), Shape(min_length=1, max_length=_MAX_NAME_CHARS)
    ]
    says: Annotated[str, msgspec.Meta(max_length=_MAX_SUMMARY_CHARS), Shape(max_length=_MAX_SUMMARY_CHARS)]
    """The summary, as text for the web page."""
    task: Hex32 | None = None
    """The newest task that shows the method's effect."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PositionReport:
    """Body of PUT /v1/dev/positions. It updates the devices and papers that it lists, and leaves the others unchanged."""

    __pydantic_config__ = STRICT
    items: Annotated[list[Position], msgspec.Meta(max_length=_MAX_POSITIONS), Shape(max_length=_MAX_POSITIONS)]
    parts: Annotated[list[PaperPart], msgspec.Meta(max_length=_MAX_PAPERS), Shape(max_length=_MAX_PAPERS)] = field(
        default_factory=list
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class PositionList:
    """The positions reported to this node since it started. The least recently reported devices are dropped first."""

    items: list[Position]
    parts: list[PaperPart] = field(default_factory=list)
    """Sorted by the paper's name."""
    cursor: str | None = None
    silent: list[str] = field(default_factory=list)
    """The devices among all that were last reported over 45 s before the newest report, as by an earlier fleet."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FaucetOrder:
    __pydantic_config__ = STRICT
    address: Hex20
    """The account whose deposit gets the money."""
    wei: Wei = "1000000000000000000"
    """The amount in wei; one ether by default."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FaucetReceipt:
    """A deposit that was mined on the chain. The ledger counts it once a quorum of validators has attested it."""

    address: Hex20
    """The account whose deposit got the money."""
    wei: Wei
    """The amount in wei."""
    chain_tx: Hex32
    """All zeros if an earlier attempt with the same `id` turns out to have paid."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LieOrder:
    """Body of PUT /v1/dev/lie: the false output that the server reports for an account's next verified task."""

    __pydantic_config__ = STRICT
    ue: Hex20
    output: Annotated[str, msgspec.Meta(pattern=_SHORT_HEX), Shape(pattern=_SHORT_HEX)]
