"""The rows of `edgora bench models` for chat and speech, beside onnxruntime-genai alone on one thread.

The library runs as its examples do, with its own defaults. The two take turns, so a machine that slows down slows both.
"""

import asyncio
import importlib
import json
import os
import tempfile
import time
from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import Path
from statistics import median
from typing import Annotated, Any, NamedTuple
from unittest import mock

import msgspec
from rich.console import Console

from edgora.client import Client
from edgora.client.generation.recordings import Recording
from edgora.compute.runtimes.own_models.folder import FILES, ModelFolder
from edgora.compute.runtimes.own_models.generating.speech import as_wav
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.scenario import load
from edgora.deploy.setup.own_models import install_model
from edgora.lab.wallets import new_wallets
from edgora.wire import rest
from edgora.wire.errors import Broken, Unavailable

SENTENCE = Path(__file__).with_name("sentence.ogg")
"""A synthetic voice: "The weather is very nice today. What is the capital of France?" """
_MESSAGES = [{"role": "user", "content": "Why is the sky blue?"}]
_TOKENS = 48
_TOPICS = "rain", "snow", "wind", "fog", "thunder", "tides", "rainbows", "seasons", "earthquakes", "eclipses"
_TURN_TOKENS, _TURN_ROUNDS = 64, 3
_DEPOSIT_WEI = 10**18
_CLASSES_S = 300


class GenerationRow(msgspec.Struct):
    model: Annotated[str, "model"]
    what: Annotated[str, "median"]
    alone: Annotated[float, "onnxruntime-genai"]
    edgora: Annotated[float, "Edgora"]


class _Timing(NamedTuple):
    text: str
    first_ms: float
    rate: float
    ms: float


def bench_generation(calls: int, progress: Console) -> list[GenerationRow]:
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as name:
        folder = ModelFolder(Path(name))
        for skill in ("chat", "transcribe"):
            install_model(skill, folder, progress)
        return asyncio.run(_on_platform(folder, calls, progress))


async def _on_platform(folder: ModelFolder, calls: int, progress: Console) -> list[GenerationRow]:
    progress.print("starting a platform for chat and speech")
    settings = {"EDGORA_OWN_MODELS_DIR": str(folder.path), "EDGORA_RUNTIMES": "none"}
    async with node_processes(load(None, []), progress, settings) as nodes:
        return await asyncio.to_thread(_rows, list(nodes.urls.values()), folder, calls)


def _rows(urls: list[str], folder: ModelFolder, calls: int) -> list[GenerationRow]:
    chat, speech = folder.find("chat"), folder.find("transcribe")
    # Servers turn flash attention off, which can change a word. So their text is compared with that of such a run.
    with mock.patch.dict(os.environ, ORT_GQA_DISABLE_FLASH_ATTENTION="1"):
        expected = _timed(_Library(folder.home(chat), "decoder").chat(_MESSAGES)).text
    talker, listener = _Library(folder.home(chat), "decoder"), _Library(folder.home(speech), "decoder", "encoder")
    recording = Recording(SENTENCE)
    wav = as_wav(next(recording.windows()).samples)
    with Client(urls, new_wallets(1)[0]) as edge:
        edge.fund(_DEPOSIT_WEI)
        _await_models(edge)

        def transcribed() -> Iterator[str]:
            yield edge.transcribe(SENTENCE, language="en").text

        turns = range(calls + 1)
        alone, ours = _medians(
            ((talker.chat(_MESSAGES), edge.chat_stream(_MESSAGES, max_tokens=_TOKENS, temperature=0)) for _ in turns),
            expected,
        )
        heard_alone, heard = _medians((listener.transcribe(wav), transcribed()) for _ in turns)
        tenth = _tenth_turn(urls, edge, talker, min(calls, _TURN_ROUNDS))
    rows = (
        (chat.name, "tokens a second", alone.rate, ours.rate),
        (chat.name, "first token, ms", alone.first_ms, ours.first_ms),
        (chat.name, *tenth),
        (speech.name, f"{recording.seconds:.0f} s of speech, ms", heard_alone.ms, heard.ms),
    )
    return [GenerationRow(name, what, round(a, 1), round(b, 1)) for name, what, a, b in rows]


def _tenth_turn(urls: list[str], edge: Client, talker: "_Library", rounds: int) -> tuple[str, float, float]:
    """Return the row of a conversation's tenth turn, which the library reads whole.

    A new account, which has no cache, must get the same text.
    """
    messages: list[dict[str, str]] = []
    for topic in _TOPICS:
        if messages:
            messages.append(edge.chat(messages, max_tokens=_TURN_TOKENS, temperature=0).message)
        messages.append({"role": "user", "content": f"Explain in detail what causes {topic}."})
    times = []
    for wallet in new_wallets(rounds):
        edge.chat(messages[:-2], max_tokens=1)  # takes the cache back to the ninth turn
        kept = _timed(stream := edge.chat_stream(messages, max_tokens=8, temperature=0))
        with Client(urls, wallet) as stranger:
            stranger.fund(_DEPOSIT_WEI)
            stranger.chat(_MESSAGES, max_tokens=1)  # opens its channel
            anew = _timed(stranger.chat_stream(messages, max_tokens=8, temperature=0))
        if kept.text != anew.text:
            raise Broken(f"a server wrote {kept.text!r} with its cache, and {anew.text!r} without")
        times.append((_timed(islice(talker.chat(messages), 8)).first_ms, kept.first_ms))
    assert stream.reply is not None
    alone_ms, kept_ms = map(median, zip(*times, strict=True))
    return f"first token of a tenth turn ({stream.reply.prompt_tokens} read), ms", alone_ms, kept_ms


def _await_models(edge: Client) -> None:
    """Wait until every server has both, because a self-test would take a core."""
    end_s = time.monotonic() + _CLASSES_S
    while time.monotonic() < end_s:
        terms, models = [server.advert and server.advert.terms for server in edge.servers()], edge.generating_models()
        if len(models) == 2 and all(one and rest.terms_of(one).engine(m.runtime) for one in terms for m in models):
            return
        time.sleep(0.5)
    raise Unavailable(f"the servers have not loaded their models within {_CLASSES_S} s")


def _timed(pieces: Iterable[str]) -> _Timing:
    began = time.perf_counter()
    texts, times = zip(*((piece, time.perf_counter() - began) for piece in pieces if piece), strict=True)
    rate = (len(times) - 1) / (times[-1] - times[0] or 1)
    return _Timing("".join(texts).strip(), 1000 * times[0], rate, 1000 * (time.perf_counter() - began))


def _medians(pairs: Iterable[tuple[Iterable[str], Iterable[str]]], expected: str = "") -> list[_Timing]:
    """The first pair warms up. A server must write the `expected` text, or else that of the library."""
    timings = [(_timed(alone), _timed(ours)) for alone, ours in pairs][1:]
    for alone, ours in timings:
        if (text := expected or alone.text) != ours.text:
            raise Broken(f"the library alone wrote {text!r}, and a server {ours.text!r}")
    return [
        _Timing("", median(t.first_ms for t in side), median(t.rate for t in side), median(t.ms for t in side))
        for side in zip(*timings, strict=True)
    ]


class _Library:
    def __init__(self, home: Path, *parts: str) -> None:
        os.environ["ORT_DISABLE_TELEMETRY"] = "1"
        self._genai = importlib.import_module("onnxruntime_genai")
        config = self._genai.Config(str(home / FILES))
        config.overlay(
            json.dumps({"model": {part: {"session_options": {"intra_op_num_threads": 1}} for part in parts}})
        )
        self._model = self._genai.Model(config)
        self._tokenizer = self._genai.Tokenizer(self._model)
        self._processor: Any = self._model.create_multimodal_processor() if "encoder" in parts else None

    def chat(self, messages: list[dict[str, str]]) -> Iterator[str]:
        prompt = self._tokenizer.encode(self._tokenizer.apply_chat_template(json.dumps(messages)))
        generator = self._generator(len(prompt) + _TOKENS)
        generator.append_tokens(prompt)
        yield from self._pieces(generator)

    def transcribe(self, wav: bytes) -> Iterator[str]:
        prompt, generator = "<|startoftranscript|><|en|><|transcribe|><|notimestamps|>", self._generator(_TOKENS)
        inputs = self._processor([prompt], audios=self._genai.Audios.open_bytes(wav))
        generator.set_inputs(inputs)
        yield from self._pieces(generator)

    def _generator(self, max_length: int) -> Any:
        params = self._genai.GeneratorParams(self._model)
        params.set_search_options(max_length=max_length, do_sample=False)
        return self._genai.Generator(self._model, params)

    def _pieces(self, generator: Any) -> Iterator[str]:
        stream = self._tokenizer.create_stream()
        while not generator.is_done():
            generator.generate_next_token()
            yield stream.decode(generator.get_next_tokens()[0])
