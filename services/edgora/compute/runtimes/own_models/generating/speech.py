"""The steps in which Whisper writes down one window of audio (Radford et al. 2022, sections 2.3 and 4.5)."""

import io
import math
import re
import wave
from collections.abc import Sequence
from hashlib import shake_128
from typing import Any, Final

import numpy as np
import tokenizers
from msgspec import structs

from edgora.compute.runtimes.own_models.generating.library import LoadedModel, PreparedCall, Step, Steps, take
from edgora.compute.runtimes.own_models.generating.sampling import Sampler
from edgora.compute.runtimes.own_models.session import Array
from edgora.wire.encoding.codec import decode, either, encode
from edgora.wire.errors import Refused
from edgora.wire.tasks.generation import (
    SAMPLE_RATE,
    WINDOW_SAMPLES,
    Ending,
    Hearing,
    LongEnding,
    LongSpeechCall,
    SpeechCall,
    TimedText,
    TokenTariff,
)

_NO_SPEECH, _UNSURE = math.log(0.6), -1.0
"""A window is silent if the model says so with this log probability, and those of its text are below that on average."""
_TICK_MS, _LATEST_START_TICKS, _WINDOW_TICKS = 20, 50, 1_500
_START, _EARLIER = "<|startoftranscript|>", "<|startofprev|>"
_ANY_CALL: Final = either(SpeechCall, LongSpeechCall)


def as_wav(samples: bytes) -> bytes:
    """Return a whole window, filled with silence as in Whisper's training."""
    file = io.BytesIO()
    with wave.open(file, "wb") as writer:
        writer.setparams((1, 2, SAMPLE_RATE, 0, "NONE", ""))
        writer.writeframes(samples.ljust(2 * WINDOW_SAMPLES, b"\0"))
    return file.getvalue()


class SpeechModel:
    trials = (encode(SpeechCall(shake_128().digest(2 * SAMPLE_RATE), "")),)

    def __init__(self, loaded: LoadedModel, tariff: TokenTariff) -> None:
        self._loaded, self._context = loaded, tariff.context
        self._tokenizer = tokenizers.Tokenizer.from_file(str(loaded.folder / "tokenizer.json"))
        self._tokenizer.encode_special_tokens = True
        self.versions = (tokenizers.__version__,)
        self._processor = loaded.model.create_multimodal_processor()
        controls, settings = loaded.control_tokens(), loaded.settings("generation_config.json")
        self._languages = {name[2:-2]: id for name, id in controls.items() if re.fullmatch(r"<\|[a-z]{2,3}\|>", name)}
        self._task, self._time = controls["<|transcribe|>"], controls["<|notimestamps|>"] + 1
        self._no_speech = controls.get("<|nospeech|>") or controls["<|nocaptions|>"]
        self._start, self._end = controls[_START], controls["<|endoftext|>"]
        self._never = list(settings.get("suppress_tokens") or ())

    def prepare(self, plaintext: bytes, *_: object) -> PreparedCall:
        """Raises Refused or WireError."""
        call: SpeechCall = decode(plaintext, _ANY_CALL)
        if call.language and call.language not in self._languages:
            raise Refused(f"the model has no language {call.language!r}; it has {' '.join(sorted(self._languages))}")
        prompt = self._prompt(call.prompt.strip()) if isinstance(call, LongSpeechCall) else []
        return PreparedCall(0, len(prompt) + self._context, self._steps(call, prompt))

    def _prompt(self, text: str) -> list[int]:
        """Return the tokens that follow `_EARLIER`. As in Whisper's own code, only the end of a long text counts."""
        parts = re.split(r"(?<=<\|)", f" {text}")  # so that what looks like a time stays text
        tokens = [token for part in parts for token in self._tokenizer.encode(part, add_special_tokens=False).ids]
        return [*tokens[2 - self._context :], self._start] if text else []

    def _steps(self, call: SpeechCall, prompt: Sequence[int]) -> Steps:
        loaded, most = self._loaded, len(prompt) + self._context
        sampler = Sampler(call.temperature if isinstance(call, LongSpeechCall) else 0, 1000, 0, most)
        generator = loaded.generator(most + 1)
        audios = loaded.library.Audios.open_bytes(as_wav(call.samples))
        inputs = self._processor([_EARLIER if prompt else _START], audios=audios)
        generator.set_inputs(inputs)
        for count, token in enumerate(prompt, 1):
            yield Step(0, count, logits := _logits(generator))
            take(generator, token, len(logits))
        first = _logits(generator)
        language = call.language or max(self._languages, key=lambda name: first[self._languages[name]])
        # Left to itself, the model may choose to translate.
        forced = self._languages[language], self._task
        for count, token in enumerate(forced, len(prompt) + 1):
            yield Step(0, count, logits := _logits(generator))
            take(generator, token, len(logits))
        no_speech = float(first[self._no_speech]) - _log_sum(first)
        tokens: list[int] = []
        sureness = 0.0
        while True:
            count += 1
            self._forbid(logits := _logits(generator), tokens)
            tokens.append(token := sampler.choose(logits))
            sureness += float(logits[token]) - _log_sum(logits)
            if token == self._end or count == most:
                break
            yield Step(0, count, logits)
            take(generator, token, len(logits))
        figures = round(1e6 * sureness / len(tokens)), round(1e6 * math.exp(no_speech))
        if no_speech > _NO_SPEECH and (token != self._end or sureness < _UNSURE * len(tokens)):
            tokens = [self._end]
        written, is_whole, heard_ms = self._written(tokens)
        phrases = self._phrases(written)
        yield Step(0, count, logits, "".join(phrase.text for phrase in phrases))
        ending = Ending("stop" if is_whole else "length", 0, count, language, heard_ms)
        if isinstance(call, LongSpeechCall):
            return LongEnding(**structs.asdict(ending), hearing=Hearing(phrases, *figures))
        return ending

    def _forbid(self, logits: Array, tokens: Sequence[int]) -> None:
        """Each phrase stands between two times. Without them, nobody would see that the model has ended early."""
        time = self._time
        times = [token for token in tokens if token >= time]
        logits[self._never] = logits[self._end + 1 : time] = -np.inf
        if not tokens:
            logits[:time] = logits[time + _LATEST_START_TICKS + 1 :] = -np.inf
        elif len(times) % 2 == 0:  # between two phrases
            logits[: self._end] = logits[time : times[-1]] = -np.inf
        elif tokens[-1] >= time:
            logits[time:] = -np.inf
        else:
            logits[time : times[-1] + 1] = -np.inf
        if _log_sum(logits[time:]) > float(logits[:time].max()):
            logits[:time] = -np.inf

    def _written(self, tokens: Sequence[int]) -> tuple[Sequence[int], bool, int]:
        """Return the tokens that count, whether the model takes that for all, and the time at which they end, or 0."""
        times = [at for at, token in enumerate(tokens) if token >= self._time]
        closings, has_ended, heard_ms = times[1::2], tokens[-1] == self._end, 0
        if closings and (not has_ended or tokens[-2] >= self._time):
            has_ended &= len(times) % 2 == 0  # or else it has seen another phrase begin
            tokens, heard_ms = tokens[: closings[-1] + 1], _TICK_MS * (tokens[closings[-1]] - self._time)
        return tokens, has_ended, heard_ms

    def _phrases(self, tokens: Sequence[int]) -> tuple[TimedText, ...]:
        """A phrase that the model has not closed lasts to the end of the window."""
        stream, phrases, start_ms = self._loaded.tokenizer.create_stream(), [], 0
        words: list[int] = []
        for token in (*tokens, self._time + _WINDOW_TICKS):
            if token < self._end:
                words.append(token)
            elif token >= self._time:
                time_ms = _TICK_MS * (token - self._time)
                if words:
                    text = "".join(self._loaded.text_of(stream, word) for word in words)
                    phrases.append(TimedText(start_ms, time_ms, text, tuple(words)))
                start_ms, words = time_ms, []
        return tuple(phrases)


def _logits(generator: Any) -> Array:
    return np.array(generator.get_logits()).reshape(-1)


def _log_sum(logits: Array) -> float:
    """Without numpy's sum and exp, whose bits depend on its version. Tokens that are far less likely add nothing."""
    if (top := float(logits.max())) == -math.inf:
        return top
    return top + math.log(math.fsum(math.exp(x - top) for x in logits[logits > top - 16].tolist()))
