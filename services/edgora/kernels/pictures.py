"""What the kernels for pictures share: they read any picture, and their result is saved as PNG."""

import struct
from collections.abc import Callable, Mapping
from typing import Final

from edgora.kernels import Manifest
from edgora.kernels.checking import STEP_BUDGET, sample_indices
from edgora.kernels.formats import Input, seeded_bytes
from edgora.kernels.images import MAX_TILED_SAMPLES, Raster, photo
from edgora.wire.errors import Refused

SUFFIX = ".png"


_HEADER_OCTETS: Final = 12
"""The bytes before a picture's samples: width, height and channels, each a u32."""


def read_input(manifest: Manifest, file: bytes, options: Mapping[str, int]) -> Input:
    return raster_input(manifest, Raster.from_file(file), options)


def raster_input(manifest: Manifest, raster: Raster, options: Mapping[str, int]) -> Input:
    """Return the packed arguments and the data for a picture kernel."""
    derived = {"width", "height", "channels"} & set(options)
    if derived:
        raise Refused(f"{min(derived)} follows from the picture", field=min(derived))
    values = {"width": raster.width, "height": raster.height, "channels": raster.channels}
    values |= {**default_options(manifest, raster), **options}
    has_radius = any(argument.name == "radius" for argument in manifest.arguments)
    if has_radius and (radius := values.get("radius", 0)) >= min(raster.width, raster.height):
        raise Refused(f"radius {radius} needs a picture larger than that on both sides", field="radius")
    return manifest.pack(values), raster.samples


def default_options(manifest: Manifest, raster: Raster) -> dict[str, int]:
    """Return the default of the kernel's `radius` for this picture, if it has one."""
    return {
        argument.name: default_blur_radius(raster, argument.default)
        for argument in manifest.arguments
        if argument.name == "radius" and argument.default is not None
    }


def default_blur_radius(raster: Raster, usual: int = 4) -> int:
    """Return the `usual` radius in pixels, or the largest one that a smaller picture allows."""
    return min(usual, raster.width - 1, raster.height - 1)


def demo_picture(seed: int) -> Raster:
    """Return a small crop of the bundled photo."""
    picture = Raster.from_file(photo())
    width, height = 96, 72
    x, y = struct.unpack("<II", seeded_bytes("crop", seed, 8))
    left = x % (picture.width - width + 1)
    top = y % (picture.height - height + 1)
    return picture.crop(left, top, width, height)


def to_file(output: bytes) -> bytes:
    return Raster.from_octets(output).to_png()


def from_file(file: bytes) -> bytes:
    return Raster.from_file(file, MAX_TILED_SAMPLES).to_octets()


def rows_match(output: bytes, row_octets: int, expected_row: Callable[[int], bytes], row_steps: int) -> bool:
    """Compare a picture with the expected rows: all rows if the budget allows, else a random sample.

    `expected_row(y)` computes the expected row y, which has `row_octets` bytes and takes `row_steps` steps.
    """
    pixels = output[_HEADER_OCTETS:]
    rows = sample_indices(output, len(pixels) // row_octets, max(1, STEP_BUDGET // row_steps))
    return all(pixels[y * row_octets : (y + 1) * row_octets] == expected_row(y) for y in rows)
