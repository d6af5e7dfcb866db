"""The rule that chooses a node: the nodes that the user gave are tried in the order of their recent round trips.

The user's order breaks near ties. The first place, whose server becomes the source, changes only by a survey
(`surveys`), which measures all nodes at the same moment. So a slow spell of the client's own link or host moves nobody.

There is no clock and no I/O here. `js/network/nearness.js` is tested against it.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from math import inf

TIE_MS = 30
"""Round trips that differ by less are a near tie. So nothing is clearly nearer than a node that answers within it."""
_STALL_MS = 250
"""A near node on a busy host may be silent for so long."""


def is_clearly_nearer(ms: float, other_ms: float) -> bool:
    """Whether a round trip saves `TIE_MS`, and a third of the other."""
    return ms + TIE_MS <= other_ms and 3 * ms <= 2 * other_ms


def ranked(urls: Sequence[str], round_trips: Mapping[str, int]) -> list[str]:
    """Sort nodes that are in the user's order. Each place goes to the first than which no other is clearly nearer.

    Nodes without a round trip come last.
    """
    left, order = [url for url in urls if url in round_trips], []
    while left:
        least_ms = min(round_trips[url] for url in left)
        order.append(next(url for url in left if not is_clearly_nearer(least_ms, round_trips[url])))
        left.remove(order[-1])
    return order + [url for url in urls if url not in round_trips]


def takes_first_place(ms: int, first_ms: int, *, is_listed_earlier: bool) -> bool:
    """Whether a node should replace the first. Half a tie separates moving away from moving back."""
    return ms <= first_ms + TIE_MS // 2 if is_listed_earlier else is_clearly_nearer(ms, first_ms)


@dataclass(slots=True)
class FirstSurvey:
    """A new client's measurements so far. They name the nearest node before the far ones have answered."""

    urls: Sequence[str]
    began_ms: int
    samples: dict[str, list[int]] = field(default_factory=dict)
    asked_ms: dict[str, int] = field(default_factory=dict)
    """When each unanswered probe was sent."""
    ended: set[str] = field(default_factory=set)
    """The nodes that get no further probe."""

    @property
    def best(self) -> str:
        """The first node by the answers so far."""
        return ranked(self.urls, {url: min(samples) for url, samples in list(self.samples.items())})[0]

    def nearest(self, now_ms: int) -> str | None:
        """Return `best`, or None while a node that the user lists before it may yet prove about as near.

        One slow answer proves nothing, since it may have waited for a connection or a processor.
        """
        best = self.best
        if best not in self.samples:
            return best if self.ended.issuperset(self.urls) else None
        best_ms = min(self.samples[best])
        if now_ms - self.began_ms >= best_ms + _STALL_MS:
            return best

        def is_farther(url: str) -> bool:
            waited_ms = now_ms - self.asked_ms.get(url, inf)
            return url in self.ended or (url in self.samples and is_clearly_nearer(best_ms, waited_ms))

        return best if all(map(is_farther, self.urls[: self.urls.index(best)])) else None
