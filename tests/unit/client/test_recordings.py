"""Recordings in the usual formats are read whole, and cut where nobody speaks."""

import io
import wave

import numpy as np
import pytest

from edgora.client.generation.recordings import Recording
from edgora.wire.errors import Refused
from support.samples.spoken import RATE, encoded


def tone(seconds):
    return 0.3 * np.sin(2 * np.pi * 440 * np.arange(round(seconds * RATE)) / RATE)


@pytest.mark.parametrize(
    "how",
    [
        ("wav", "pcm_s24le", 44_100, "stereo"),
        ("wav", "pcm_mulaw", 8_000),
        ("mp3", "mp3", 22_050),
        ("ipod", "aac", 44_100, "stereo"),
        ("ogg", "libopus", 48_000),
        ("webm", "libopus", 48_000, "stereo"),
        ("flac", "flac", 96_000),
        ("mpegts", "mp2", 48_000),
        ("avi", "pcm_s16le", 8_000),
        ("ac3", "ac3", 48_000, "5.1"),
        ("au", "pcm_s16be", 8_000),
    ],
    ids=str,
)
def test_a_tone_keeps_its_length_and_pitch(how, tmp_path):
    (path := tmp_path / "10:30 call.txt").write_bytes(encoded(tone(1), *how))
    recording = Recording(path)
    (window,) = recording.windows()
    assert recording.seconds == pytest.approx(1, abs=0.06)
    assert np.abs(np.fft.rfft(np.frombuffer(window.samples, "<i2"), 16_000)).argmax() == 440


@pytest.mark.slow
def test_a_long_recording_is_cut_in_its_pauses_and_loses_no_sample():
    pause = np.zeros(RATE // 2)
    file = encoded(np.concatenate([tone(23), pause, tone(26), pause, tone(20)]))
    first, second, last = Recording(file).windows()
    assert 23 < second.start / 16_000 < 23.5
    assert 49.5 < last.start / 16_000 < 50
    assert first.samples + second.samples + last.samples == file[-70 * 32_000 :]


def test_joined_files_are_read_to_their_end():
    joined = b"".join(encoded(tone(1), "mp3", "mp3", rate) for rate in (16_000, 44_100))
    assert Recording(joined).seconds == pytest.approx(2, abs=0.2)


@pytest.mark.parametrize("how", [("flac", "flac"), ("adts", "aac"), ("mp3", "mp3"), ("webm", "libopus"), ()], ids=str)
def test_a_recording_that_ends_badly_is_read_as_far_as_it_goes(how):
    file = encoded(tone(6), *how)
    assert 4 < Recording(file[: len(file) * 9 // 10 + 1]).seconds < 5.7
    assert Recording(file + bytes(999)).seconds == pytest.approx(6, abs=0.3)


@pytest.mark.parametrize(
    "how",
    [("mp3", "mp3"), ("flac", "flac"), ("ogg", "libopus"), ("webm", "libopus"), ("ipod", "aac"), ("mpegts", "mp2")],
    ids=str,
)
def test_a_recording_that_has_lost_sound_in_its_middle_is_refused(how):
    file = bytearray(encoded(tone(12), *how))
    lost = len(file) // 10
    file[4 * lost : 5 * lost] = bytes(lost)
    with pytest.raises(Refused, match=r"damaged or has a gap after [345]\.\d s"):
        Recording(file)


def test_a_piece_of_a_stream_may_begin_within_a_packet():
    assert Recording(encoded(tone(6), "ac3", "ac3", 48_000)[777:]).seconds == pytest.approx(6, abs=0.2)


@pytest.mark.slow
@pytest.mark.parametrize(
    "gains", [(1, 1), (1, -1), (-0.8, 1), (0, 1), (1, -0.5, -0.5), (0, 0, 0, 1, 0, 0), (0,) * 11 + (1,)], ids=str
)
def test_no_mix_of_channels_loses_the_sound(gains):
    with wave.open(file := io.BytesIO(), "wb") as writer:
        writer.setparams((len(gains), 2, RATE, 0, "NONE", ""))
        writer.writeframes(np.outer(2**15 * tone(1), gains).astype("<i2").tobytes())
    (window,) = Recording(file.getvalue()).windows()
    amplitude = np.abs(np.fft.rfft(np.frombuffer(window.samples, "<i2") / 2**15))[440] / 8_000
    assert 0.149 < amplitude < 0.301


def test_what_is_no_recording_is_refused_and_a_playlist_opens_no_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "other.wav").write_bytes(wav := encoded(tone(1)))
    (tmp_path / "empty.wav").touch()
    playlist = b"ffconcat version 1.0\nfile other.wav\n"
    for given in (b"", b"hello" * 99, wav[:30], wav[:-32_000], playlist, tmp_path, "missing.mp3", "empty.wav", 7):
        with pytest.raises(Refused) as refusal:
            Recording(given)
        assert refusal.value.field == "file"
