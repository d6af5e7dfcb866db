"""What Python's rule of the nearest node decides for drawn round trips, which JavaScript must repeat."""

import random
from collections.abc import Iterator
from typing import Any

from edgora.client.network.nearness import FirstSurvey, ranked, takes_first_place

_ROUND_TRIPS = 0, 5, 15, 20, 21, 29, 30, 34, 35, 36, 59, 60, 89, 90, 91, 100, 149, 150, 151, 600
"""Many pairs of these are at a threshold, or one beside it."""


def nearness() -> Iterator[dict[str, Any]]:
    draw = random.Random(0)
    for _ in range(500):
        urls = draw.sample("abcde", draw.randint(1, 5))
        round_trips = {url: draw.choice(_ROUND_TRIPS) for url in urls if draw.random() < 0.8}
        ended = [url for url in urls if draw.random() < 0.3]
        asked = {url: draw.choice(_ROUND_TRIPS) for url in urls if url not in ended and draw.random() < 0.8}
        survey = FirstSurvey(urls, 0, {url: [ms] for url, ms in round_trips.items()}, asked, set(ended))
        now_ms, pair = draw.randrange(500), draw.choices(_ROUND_TRIPS, k=2)
        yield {
            "urls": urls,
            "roundTrips": round_trips,
            "ended": ended,
            "askedMs": asked,
            "nowMs": now_ms,
            "pair": pair,
            "order": ranked(urls, round_trips),
            "nearest": survey.nearest(now_ms),
            "replaces": [takes_first_place(*pair, is_listed_earlier=earlier) for earlier in (False, True)],
        }
