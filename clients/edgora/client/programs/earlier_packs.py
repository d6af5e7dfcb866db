"""Packs that earlier maps of a native function have run, so that the same items get the time that they needed.

A native task pays for all the time that it signs, and an average says little about items whose times differ widely.
"""

from collections.abc import Mapping, Sequence
from hashlib import sha256
from typing import Final, NamedTuple

from edgora.wire.tasks.environments import FUEL_PER_MS

__all__ = ["EarlierPack", "EarlierPacks", "fuel_to_repeat", "pack_name"]

_SPARE_FUEL: Final = 100 * FUEL_PER_MS
_UNEVEN: Final = 2
"""Items are uneven if those of one pack take so many times as long as those of another."""
_MOST_OVERRUNS: Final = 2


def pack_name(start: int, digests: Sequence[bytes]) -> str:
    """Return "START:COUNT:DIGEST", by which the journal knows these units of a map."""
    return f"{start}:{len(digests)}:{sha256(b''.join(digests)).hexdigest()[:32]}"


def fuel_to_repeat(used: int, signed: int, *, was_repeat: bool) -> int:
    """Return what to sign for the same calls next time. `used` is a server's word, so it may raise that only once."""
    fuel = max(0, used) * 7 // 4 + _SPARE_FUEL
    return min(signed, fuel) if was_repeat else fuel


class EarlierPack(NamedTuple):
    fuel: int
    """What to sign for it."""
    first_fuel: int
    """What it used until its first call had ended. No task's start takes longer."""


def _may_be_uneven(packs: Sequence[tuple[int, EarlierPack]]) -> bool:
    """Each pack comes with its number of units."""
    if len(packs) <= 1:  # one pack does not show whether its items are alike
        return any(count > 1 for count, _ in packs)
    first = fuel_to_repeat(min(pack.first_fuel for _, pack in packs), 0, was_repeat=False)
    further = min(pack.fuel // count for count, pack in packs)
    return any(pack.fuel > _UNEVEN * (first + (count - 1) * further) for count, pack in packs)


class EarlierPacks:
    """The fuel to sign for each pack, by its name. Where items are alike it knows none, since an average packs them better."""

    def __init__(self, packs: Mapping[str, EarlierPack]) -> None:
        self._packs, self._overruns = packs, 0
        self._counts: dict[int, list[int]] = {}
        places = {name: tuple(map(int, name.split(":")[:2])) for name in packs}
        if _may_be_uneven([(count, packs[name]) for name, (_, count) in places.items()]):
            for start, count in places.values():
                if count not in self._counts.setdefault(start, []):
                    self._counts[start].append(count)

    def counts_at(self, start: int) -> Sequence[int]:
        """Return the sizes of the packs that began at this place of their map."""
        return self._counts.get(start, ())

    def fuel_for(self, start: int, digests: Sequence[bytes]) -> int | None:
        pack = self._packs.get(pack_name(start, digests))
        return None if pack is None else pack.fuel

    def note(self, used: int, signed: int) -> None:
        """Forget all packs once their times no longer hold, as when the function draws its work at random."""
        self._overruns += used >= signed
        if self._overruns >= _MOST_OVERRUNS or 4 * used < signed - 2 * _SPARE_FUEL:
            self._counts.clear()
