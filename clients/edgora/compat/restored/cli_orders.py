"""The command line's own cutting of pictures, which `Client.run` does today."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from edgora.cli.options import parse_pairs
from edgora.cli.use.orders import read_input, read_module
from edgora.client import Client, Order, Quote
from edgora.client.account.orders import Price
from edgora.client.kernels import order_for_module
from edgora.client.maps.kernels import KernelInput, largest_file
from edgora.client.tiles import Tiles
from edgora.kernels import names
from edgora.wire.errors import Refused
from edgora.wire.units import Wei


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
    data = b"" if file is None else read_input(file, "FILE", largest_file(kernel or ""))
    options = parse_pairs(kernel_args, "arg", field="arg")
    orders: Iterable[Order]
    if kernel is not None:
        orders = KernelInput(kernel, data, options).orders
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
