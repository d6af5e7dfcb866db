"""Recordings in the usual formats are read whole, and cut where nobody speaks."""

import numpy as np
import pytest

from edgora.client.generation.recordings import Recording
from edgora.wire.errors import Refused
from spoken import RATE, encoded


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
    ],
    ids=str,
)
def test_a_tone_keeps_its_length_and_pitch(how, tmp_path):
    (path := tmp_path / "10:30 call.txt").write_bytes(encoded(tone(1), *how))
    recording = Recording(path)
    (window,) = recording.windows()
    assert recording.seconds == pytest.approx(1, abs=0.06)
    assert np.abs(np.fft.rfft(np.frombuffer(window.samples, "<i2"), 16_000)).argmax() == 440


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


def test_what_is_no_recording_is_refused_and_a_playlist_opens_no_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "other.wav").write_bytes(wav := encoded(tone(1)))
    (tmp_path / "empty.wav").touch()
    playlist = b"ffconcat version 1.0\nfile other.wav\n"
    for given in (b"", b"hello" * 99, wav[:30], wav[:-32_000], playlist, tmp_path, "missing.mp3", "empty.wav", 7):
        with pytest.raises(Refused) as refusal:
            Recording(given)
        assert refusal.value.field == "file"
