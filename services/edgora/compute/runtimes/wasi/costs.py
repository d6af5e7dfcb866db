"""The fuel that host calls are charged: about what ordinary code, at 5 fuel a nanosecond, uses in the same time.

These numbers are part of the engine's id.
"""

from typing import Final

CALL: Final = 30_000
STEP: Final = 4_000
"""For each buffer of a read or write, name of a path, entry of a folder, argument or subscription."""
COPIED_BYTE: Final = 1
STORED_BYTE: Final = 4
"""For each byte by which a file or standard output grows: fresh memory is slower than a copy."""
RANDOM_BYTE: Final = 16
BLOCK: Final = 500_000
"""For fetching a block of an input file that is not among those last read, plus BLOCK_BYTE for each of its bytes."""
BLOCK_BYTE: Final = 4

SLICE: Final = 2**22
"""How much fuel a run uses between two looks at its clocks: a millisecond, or two seconds of cache misses."""
FUEL_PER_NS: Final = 4
"""The pace of virtual time."""
