"""Has one window of a recording written down, in as many calls as Whisper needs for it."""

import zlib
from collections.abc import Awaitable, Callable, Iterator
from typing import TYPE_CHECKING

from msgspec import structs

from edgora.client.generation.results import Phrase, Segment
from edgora.client.generation.work import Generated
from edgora.wire.tasks.generation import SAMPLE_RATE, LongSpeechCall
from edgora.wire.units import Wei

if TYPE_CHECKING:
    from edgora.client.generation.recordings import AudioWindow


_MOST_PARTS = 6
"""Each part of a window is paid as a whole one."""
_LOOP_RATIO = 2.4
"""A text that compresses better repeats itself (Radford et al. 2022, section 4.5)."""
_FALLBACK_TEMPERATURES = 400, 800


async def transcribe_window(
    ask: Callable[[LongSpeechCall], Awaitable[tuple[Generated, int]]], window: "AudioWindow", how: LongSpeechCall
) -> tuple[list[Segment], list[Phrase]]:
    """Whisper can end before its window does, as where the language changes. The rest is then sent again.

    ask: Returns a call's answer and its cost.
    how: The call, but for its samples.
    """
    segments: list[Segment] = []
    phrases: list[Phrase] = []
    left = None if window.is_silent else window
    fallbacks = [temperature for temperature in _FALLBACK_TEMPERATURES if temperature > how.temperature]
    while left is not None:
        answer, cost = await ask(call := structs.replace(how, samples=left.samples))
        while fallbacks and _is_loop(answer):
            answer, more = await ask(call := structs.replace(call, temperature=fallbacks.pop(0)))
            cost += more
        text, ending, _server, task = answer
        is_open = ending.reason == "length"
        rest = left.unheard(ending.heard_ms, is_announced=is_open) if ending.heard_ms else None
        is_cut = (is_open and not ending.heard_ms) or (rest is not None and len(segments) + 1 == _MOST_PARTS)
        start, left = left.start / SAMPLE_RATE, None if is_cut else rest
        end = (window.end if left is None else left.start) / SAMPLE_RATE
        segments.append(Segment(start, end, text.strip(), ending.language, is_cut, Wei(cost), task))
        phrases += _phrases(segments[-1], answer, call.temperature / 1000)
    return segments, phrases


def _is_loop(answer: Generated) -> bool:
    return answer.ending.reason == "length" and _compression_ratio(answer.text) > _LOOP_RATIO


def _compression_ratio(text: str) -> float:
    return len(text.encode()) / len(zlib.compress(text.encode()))


def _phrases(segment: Segment, answer: Generated, temperature: float) -> Iterator[Phrase]:
    """The model can name a time after the end of the sound."""
    hearing, end = answer.ending.hearing, segment.start
    assert hearing is not None  # `work` refuses an answer without it
    ratio = _compression_ratio(segment.text)
    figures = temperature, hearing.mean_log_probability / 1e6, ratio, hearing.no_speech_probability / 1e6
    for phrase in hearing.phrases:
        start = min(max(end, segment.start + phrase.start_ms / 1000), segment.end)
        end = min(max(start, segment.start + phrase.end_ms / 1000), segment.end)
        if text := phrase.text.strip():
            yield Phrase(round(start, 3), round(end, 3), text, phrase.tokens, round(100 * segment.start), *figures)
