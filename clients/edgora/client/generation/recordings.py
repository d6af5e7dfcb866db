"""Decodes a recording with FFmpeg's libraries, and cuts it at pauses into the windows that Whisper takes."""

import io
import os
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

import av
import numpy as np
from numpy.typing import NDArray

from edgora.wire.errors import Refused
from edgora.wire.tasks.generation import SAMPLE_RATE, WINDOW_SAMPLES

_OPTIONS: Final = {
    "format_whitelist": "wav,w64,mp3,mov,ogg,matroska,flac,aac,aiff,caf,amr,mpeg,mpegts,asf,avi,flv,au,ac3,eac3,"
    "dts,truehd,loas,wv,ape,tta,tak,mpc,mpc8,rm,voc,nistsphere,ircam,sox,dss,qcp,oma,dsf,nut,mxf",
    "protocol_whitelist": "none",
}
"""A playlist would have FFmpeg open the files and addresses that it names."""
_ANY_TAGS: Final[dict[str, Any]] = {"metadata_errors": "ignore"} if int(av.__version__.partition(".")[0]) < 19 else {}
"""A title need not be UTF-8. Since version 19, PyAV takes any, and has no such option."""
_TAGS: Final = (b"ID3", b"TAG", b"APETAGEX", b"LYRICS")
"""Where MP3 files were joined, these stand between the sound."""
_FIX: Final = "give WAV, MP3, M4A, OGG, WebM or FLAC"
_MAX_GAP_S: Final = 0.5
"""The timestamps of a live recording jitter, but by less."""
_PAUSE_SAMPLES: Final = SAMPLE_RATE // 4
_LEAST_LAST_SAMPLES: Final = 2 * SAMPLE_RATE
_SILENCE: Final = 16
"""Of 32,768. Whisper invents words for a window that stays below it."""


class AudioWindow(NamedTuple):
    start: int
    """In samples, as `end`."""
    samples: bytes

    @property
    def end(self) -> int:
        return self.start + len(self.samples) // 2

    @property
    def is_silent(self) -> bool:
        values = np.frombuffer(self.samples, "<i2")
        return int(values.max()) - int(values.min()) < 2 * _SILENCE

    def unheard(self, heard_ms: int, *, is_announced: bool) -> "AudioWindow | None":
        """Return the rest, if the model has announced more, or if a second of it is nearly as loud as what was heard."""
        at = heard_ms * SAMPLE_RATE // 1000
        rest = AudioWindow(self.start + at, self.samples[2 * at :])
        if not (quarters := (rest.end - rest.start) // _PAUSE_SAMPLES) or rest.is_silent:
            return None
        values = np.frombuffer(self.samples, "<i2")
        loudness = values[at : at + quarters * _PAUSE_SAMPLES].reshape(quarters, -1).std(axis=1)
        return rest if is_announced or np.count_nonzero(4 * loudness > values[:at].std()) >= 4 else None

    def cut(self, earliest: int, latest: int) -> tuple["AudioWindow", "AudioWindow"]:
        """Return its two parts before and after the quietest moment between these samples of it."""
        energy = np.cumsum(np.frombuffer(self.samples, "<i2")[earliest:latest].astype(np.int64) ** 2)
        at = earliest + int((energy[_PAUSE_SAMPLES:] - energy[:-_PAUSE_SAMPLES]).argmin()) + _PAUSE_SAMPLES // 2
        return AudioWindow(self.start, self.samples[: 2 * at]), AudioWindow(self.start + at, self.samples[2 * at :])


class Recording:
    """It is decoded once to its end, so that an unreadable file costs nothing. It is never in memory whole."""

    def __init__(self, audio: object) -> None:
        """Raises Refused."""
        if isinstance(audio, str | os.PathLike) and Path(audio).is_fifo():  # which can be read only once
            audio = Path(audio).read_bytes()
        elif hasattr(audio, "read") and not isinstance(audio, io.TextIOBase):
            audio = audio.read()
        if not isinstance(audio, str | os.PathLike | bytes | bytearray):
            fix = "give a file's path, its bytes, or the file opened with 'rb'"
            raise Refused(f"a {type(audio).__name__} is not a recording", field="file", fix=fix)
        self._source = bytes(audio) if isinstance(audio, bytes | bytearray) else Path(audio)
        self._name = str(self._source) if isinstance(self._source, Path) else "the recording"
        is_empty = (
            self._source.is_file() and not self._source.stat().st_size if isinstance(self._source, Path) else not audio
        )
        self.seconds = 0 if is_empty else sum(map(len, self._decoded())) / 2 / SAMPLE_RATE
        if not self.seconds:
            raise Refused(f"{self._name} has no sound that can be read", field="file", fix=_FIX)

    def windows(self) -> Generator[AudioWindow]:
        start, waiting = 0, bytearray()
        for samples in self._decoded():
            waiting += samples
            while len(waiting) > 2 * WINDOW_SAMPLES:
                whole = AudioWindow(start, bytes(waiting))
                first, rest = whole.cut(2 * WINDOW_SAMPLES // 3, WINDOW_SAMPLES - _LEAST_LAST_SAMPLES)
                start, waiting = rest.start, bytearray(rest.samples)
                yield first
        yield AudioWindow(start, bytes(waiting))

    def _decoded(self) -> Iterator[bytes]:
        try:
            with (
                io.BytesIO(self._source) if isinstance(self._source, bytes) else self._source.open("rb") as file,
                av.open(file, "r", container_options=_OPTIONS, **_ANY_TAGS) as container,
            ):
                if container.streams.audio:
                    yield from _mixed(_resampled(self._frames(container)))
        except av.FFmpegError as error:
            detail = f"{self._name} is damaged, or is no recording: {error.strerror}"
            raise Refused(detail, field="file", fix=_FIX) from None
        except OSError as error:
            raise Refused(f"{self._name}: {error.strerror}", field="file") from None

    def _frames(self, container: av.container.InputContainer) -> Iterator[av.AudioFrame]:
        """Raises Refused where sound is lost, because words would be missing and later times would be early.

        Only the first and the last packet may be unreadable, as in a piece of a stream.
        """
        seconds, is_broken = 0.0, False
        expected: float | None = None
        try:
            for number, packet in enumerate(container.demux(stream := container.streams.audio[0])):
                if is_broken and packet.size:
                    raise self._damaged(seconds)
                try:
                    frames = stream.decode(packet)
                except av.FFmpegError:
                    is_broken = number > 0 and not bytes(packet).startswith(_TAGS)
                    continue
                for frame in frames:
                    length = frame.samples / frame.sample_rate
                    if frame.time is not None:  # most containers skip a damaged part without an error
                        if expected is not None and frame.time > expected + _MAX_GAP_S:
                            raise self._damaged(seconds)
                        expected = frame.time + length
                    seconds += length
                    yield frame
        except av.FFmpegError:
            raise self._damaged(seconds) from None

    def _damaged(self, seconds: float) -> Refused:
        fix = "copy it again, or keep what can be read: `ffmpeg -i FILE -af aresample=async=1 repaired.wav`"
        return Refused(f"{self._name} is damaged or has a gap after {seconds:.1f} s", field="file", fix=fix)


def _mixed(frames: Iterator[av.AudioFrame]) -> Iterator[bytes]:
    """Yield one channel that has the sound of all.

    FFmpeg's own mix drops the bass channel, which a recorder may use for a voice. And where a cable has reversed one
    channel's sign, a plain sum is silent. So a channel that opposes the loudest one is turned over.
    """
    signs: NDArray[np.int64] = np.ones(0, np.int64)
    for frame in frames:
        channels = frame.to_ndarray().reshape(frame.samples, -1).T.astype(np.int64)
        if len(signs) != len(channels):
            signs = np.ones(len(channels), np.int64)
        centred = channels - channels.mean(axis=1, keepdims=True)
        levels = np.linalg.norm(centred, axis=1)
        loudest = levels.argmax()
        agreement = signs * signs[loudest] * (centred @ centred[loudest])
        signs[agreement < -0.5 * levels * levels[loudest]] *= -1
        sounding = max(min(2, len(channels)), levels.sum() / max(1, levels[loudest]))
        yield np.clip(np.floor(signs @ channels / sounding + 0.5), -(2**15), 2**15 - 1).astype("<i2").tobytes()


def _resampled(frames: Iterator[av.AudioFrame]) -> Iterator[av.AudioFrame]:
    """Files that were joined can change their rate on the way."""
    resampler, form = None, None
    for frame in frames:
        own = frame.format.name, frame.layout.name, frame.sample_rate
        if resampler is None or own != form:
            yield from resampler.resample(None) if resampler else ()
            resampler, form = av.AudioResampler("s16", frame.layout, SAMPLE_RATE, _PAUSE_SAMPLES), own
        yield from resampler.resample(frame)
    yield from resampler.resample(None) if resampler else ()
