"""Split a picture that is too large for one task into tiles, with one task per tile.

`maps.kernels` runs them. A tile is a horizontal strip. Its halo is the extra rows above and below it, which the kernel reads too.
"""

from collections.abc import Iterator, Sequence

import msgspec

from edgora.client.account.orders import Order
from edgora.client.kernels import order_for_raster
from edgora.client.proofs import Strip
from edgora.kernels import load
from edgora.kernels.bundled import Options, parse_options
from edgora.kernels.images import MAX_SAMPLES, MAX_TILED_SAMPLES, Raster, Strips
from edgora.kernels.pictures import default_options
from edgora.wire.errors import TooLarge

_MAX_TILE_FUEL = 300_000_000
"""The most fuel for one tile. The servers of the bundled scenarios can audit this much in time."""


class TilePosition(msgspec.Struct, frozen=True):
    """The position of a tile in its picture. A client that saves it can merge the results after a crash."""

    picture: str
    """An id that all tiles of this picture share, and that no other picture has."""
    number: int
    """The tile's index, from 0."""
    width: int
    cuts: tuple[int, ...]
    """The first row of each tile, followed by the picture's height."""
    halo: int
    """The number of extra rows above and below each tile that the kernel reads."""


class TileResults:
    """Merges the results of a picture's tiles."""

    def __init__(self, position: TilePosition) -> None:
        """`position` may be that of any tile of the picture."""
        size_only = Raster(position.width, position.cuts[-1], channels=1, samples=b"")  # merging needs no input samples
        self._strips = Strips(size_only, position.cuts, position.halo)

    def __len__(self) -> int:
        return len(self._strips)

    def merge(self, outputs: Sequence[bytes]) -> bytes:
        """Join the tiles' outputs, given in order. Raises WireError if their number or sizes are wrong."""
        return self._strips.merge(outputs)

    def strip(self, number: int, output: bytes) -> Strip:
        """Return the `Strip` for a tile's proof document, which relates the tile's output to the whole picture."""
        above, middle, below = self._strips.split_output(number, output)
        return Strip(rows=middle.height, above=above.samples, below=below.samples)


class Tiles(TileResults):
    """The orders for one picture, built on demand as you iterate. A small picture is a single tile."""

    def __init__(self, kernel: str, file: bytes, options: Options, most_fuel: int = _MAX_TILE_FUEL) -> None:
        """Decode a picture file and cut it into tiles for `kernel`, such as "sobel" or "blur".

        `most_fuel` is the fuel limit of one task, as `client.most_fuel()` returns it. Raises Refused if the file or an
        option does not suit the kernel.
        """
        self._kernel = kernel
        raster = Raster.from_file(file, MAX_TILED_SAMPLES)
        self._options = default_options(load(kernel).manifest, raster) | parse_options(options)
        sizes = {"width": raster.width, "height": raster.height, "channels": raster.channels}
        load(kernel).manifest.pack({**sizes, **self._options})  # called only to refuse bad options now
        self._raster = raster
        self.recut(most_fuel)

    def recut(self, most_fuel: int) -> None:
        """Recut the picture so that no tile needs more than `most_fuel`. Raises TooLarge if its rows are too long."""
        raster = self._raster
        halo = self._options.get("radius", 1)  # sobel has no radius, and reads one row
        sample = raster.rows(0, min(raster.height, 2 * halo + 64))  # a few rows, to estimate the fuel of one
        row_fuel = -(-self._order_for(sample).fuel_limit // sample.height)  # rounded up
        rows_by_size = MAX_SAMPLES // (raster.width * raster.channels)
        rows_by_fuel = min(most_fuel, _MAX_TILE_FUEL) // row_fuel
        max_rows = min(rows_by_size, rows_by_fuel)
        own_rows = max_rows - 2 * halo
        fits_whole = max_rows >= raster.height
        if not fits_whole and own_rows <= 0:
            raise TooLarge(
                f"a row of {raster.width} pixels is too long for tiles", field="FILE", fix="scale it down first"
            )
        count = 1 if fits_whole else -(-raster.height // own_rows)  # rounded up
        self._cuts = tuple(raster.height * i // count for i in range(count + 1))
        self._halo = halo
        self._strips = Strips(raster, self._cuts, halo)

    def _order_for(self, part: Raster) -> Order:
        return order_for_raster(self._kernel, part, self._options)

    def __iter__(self) -> Iterator[Order]:
        return map(self._order_for, self._strips)

    def position(self, picture: str, number: int) -> TilePosition:
        """Return the position of tile `number`. `picture` is the id that all tiles of this picture share."""
        return TilePosition(picture, number, self._raster.width, self._cuts, self._halo)


def rebuild_outputs(strips: Sequence[Strip], picture: Raster) -> Sequence[bytes]:
    """Rebuild each tile's output from the merged picture.

    If the picture's height differs from the strips' total, every output is empty, so that verification fails.
    """
    if sum(strip.rows for strip in strips) != picture.height:
        return [b""] * len(strips)
    outputs = []
    top = 0
    for strip in strips:
        part = picture.rows(top, top + strip.rows)
        samples = strip.above + part.samples + strip.below
        height = len(samples) // (picture.width * picture.channels)
        outputs.append(Raster(picture.width, height, picture.channels, samples).to_octets())
        top += strip.rows
    return outputs
