"""Builds the client's orders from a command's files and options."""

import sys
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from edgora.cli.options import parse_pairs
from edgora.cli.output import missing_extra
from edgora.client import Client, Order, Quote
from edgora.client.account.orders import Price
from edgora.client.amounts import format_bytes
from edgora.client.kernels import order_for_kernel, order_for_module
from edgora.client.programs.program import MAX_MODULE_FILE, read_file
from edgora.client.tiles import Tiles
from edgora.kernels import names
from edgora.wire.errors import Refused, TooLarge
from edgora.wire.market.transactions import MAX_INPUT
from edgora.wire.tasks.runtimes import RUNTIMES, WASI
from edgora.wire.text import decode_text
from edgora.wire.units import Wei

__all__ = ["Orders", "build_orders", "read_input", "read_module"]

_PICTURE_KERNELS = ("sobel", "blur")
_MAX_KERNEL_FILE = 16 * MAX_INPUT
"""Numbers as indented JSON take many times the room that they have in a kernel's input."""


class Orders:
    """A single order, or one order per tile of a picture, with the user's limits applied."""

    def __init__(
        self,
        orders: Iterable[Order],
        *,
        fuel_limit: int | None = None,
        max_price: Price | None = None,
        deadline_s: float | None = None,
    ) -> None:
        """`deadline_s` is in seconds after submission. A limit that is None keeps its default."""
        self._orders = orders
        self._fuel_limit = fuel_limit
        self._max_price = max_price
        self._patience_ms = None if deadline_s is None else int(1000 * deadline_s)

    @property
    def tiles(self) -> Tiles | None:
        """The picture's tiles, or None if there is only one task."""
        return self._orders if isinstance(self._orders, Tiles) and len(self._orders) > 1 else None

    def fit_tiles(self, client: Client) -> None:
        """If the input is a picture, cut it into tiles that are small enough for the servers to accept now."""
        if isinstance(self._orders, Tiles):
            self._orders.recut(client.most_fuel())

    def __iter__(self) -> Iterator[Order]:
        for order in self._orders:
            yield replace(
                order,
                fuel_limit=order.fuel_limit if self._fuel_limit is None else self._fuel_limit,
                max_price=self._max_price,
                patience_ms=self._patience_ms,
            )

    def total_quote(self, quotes: Sequence[Quote]) -> Quote:
        """Combine the quotes of all orders into one. `maximum` is the highest cost, `settling` the settlement fee."""
        return replace(
            quotes[0],
            fuel_limit=sum(quote.fuel_limit for quote in quotes),
            price=max(quote.price for quote in quotes),
            maximum=Wei(sum(quote.maximum for quote in quotes)),
            settling=sum(quote.settling for quote in quotes),
            expected_ms=sum(quote.expected_ms for quote in quotes),
        )


def build_orders(
    file: Path | None,
    kernel: str | None,
    module: Path | None,
    kernel_args: list[str] | None,
    fuel_limit: int | None,
    max_price: Price | None,
    deadline_s: float | None,
    output_octets: int,
    memory_pages: int | None,
) -> Orders:
    """Build the orders from the arguments of `edgora submit` or `edgora quote`. Raises Refused."""
    if (kernel is None) == (module is None):  # both or neither
        raise Refused("give either --kernel or --module", field="kernel", fix=f"kernels: {', '.join(names())}")
    limit = RUNTIMES[WASI].file_bytes if kernel in _PICTURE_KERNELS else _MAX_KERNEL_FILE
    data = b"" if file is None else read_input(file, "FILE", limit)
    options = parse_pairs(kernel_args, "arg", field="arg")
    orders: Iterable[Order]
    if kernel in _PICTURE_KERNELS:
        orders = Tiles(kernel, data, options)
    elif kernel is not None:
        orders = (order_for_kernel(kernel, data, options),)
    else:
        assert module is not None
        if fuel_limit is None:
            raise Refused(
                "a module of your own needs --fuel-limit: its cost is not known",
                field="fuel-limit",
                fix=f"see what a run needs: edgora kernel check {module} --input FILE",
            )
        order = order_for_module(
            read_module(module),
            data,
            options,
            fuel_limit=fuel_limit,
            output_octets=output_octets,
            memory_pages=memory_pages,
        )
        orders = (order,)
    return Orders(orders, fuel_limit=fuel_limit, max_price=max_price, deadline_s=deadline_s)


def read_input(path: Path, field: str, limit: int = RUNTIMES[WASI].file_bytes) -> bytes:
    """Read a file, or stdin if the path is "-". Raises Refused, also for more than `limit` bytes."""
    if str(path) != "-":
        return read_file(path, limit, field)
    content = sys.stdin.buffer.read(limit + 1)
    if len(content) > limit:
        raise TooLarge(f"standard input has more than {format_bytes(limit)}", field=field, fix="split the work")
    return content


def read_module(path: Path) -> bytes:
    """Read a WASM module, assembling it if it is a .wat file. The assembler needs the `node` extra."""
    content = read_input(path, "module", MAX_MODULE_FILE)
    if path.suffix != ".wat":
        return content
    try:
        from edgora.compute.engine import assemble
    except ImportError as error:
        missing_extra("submit --module FILE.wat", "node", error)
    return assemble(decode_text(content, str(path), "module"))
