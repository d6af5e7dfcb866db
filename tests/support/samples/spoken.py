"""Small real models for chat and speech, and recordings in any format."""

import io
import re
from pathlib import Path

import av
import numpy as np
from typer.testing import CliRunner

from edgora.cli import app
from edgora.lab.benchmarks.work.generation import SENTENCE

__all__ = ["BICYCLE", "RATE", "SENTENCE", "SMALL_MODELS", "WEATHER", "blocks", "command", "encoded", "samples_of"]

SMALL_MODELS = {
    "EDGORA_CHAT_MODEL": "HuggingFaceTB/SmolLM2-135M-Instruct",
    "EDGORA_SPEECH_MODEL": "openai/whisper-tiny",
}
BICYCLE = Path(__file__).parents[2] / "data" / "recordings" / "bicycle.ogg"
RATE = 48_000
WEATHER = {
    "name": "weather",
    "description": "Tells the weather in a city.",
    "parameters": {"type": "object", "properties": {"city": {"type": "string"}}, "required": ["city"]},
}


def blocks(kind):
    page = (Path(__file__).parents[3] / "docs" / "chat.md").read_text()
    return re.findall(rf"```{kind}\n(.*?)```", page, re.DOTALL)


def command(*words, **how):
    result = CliRunner().invoke(app, list(map(str, words)), **how)
    assert result.exit_code == 0, result.output
    return result.stdout


def samples_of(*parts):
    """Each part is an Opus file, or seconds of silence."""
    arrays = []
    for part in parts:
        if isinstance(part, Path):
            with av.open(part) as container:
                arrays += [frame.to_ndarray()[0] for frame in container.decode(audio=0)]
        else:
            arrays.append(np.zeros(round(part * RATE)))
    return np.concatenate(arrays)


def encoded(samples, form="wav", codec="pcm_s16le", rate=16_000, layout="mono"):
    file = io.BytesIO()
    frame = av.AudioFrame.from_ndarray(samples.astype(np.float32)[None], format="flt", layout="mono")
    frame.sample_rate, frame.pts = RATE, 0
    with av.open(file, "w", format=form) as container:
        stream = container.add_stream(codec, rate=rate, layout=layout)
        container.mux([*stream.encode(frame), *stream.encode(None)])
    return file.getvalue()
