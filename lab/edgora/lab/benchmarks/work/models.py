"""`edgora bench models`: the ready models from a client of a platform as it comes, beside onnxruntime in this process.

Every model is warm on every server, and each row's result is compared with onnxruntime's.
"""

import asyncio
import os
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import Annotated, Any, NamedTuple

import httpx2
import msgspec
import numpy as np
from rich.console import Console

from edgora.client import Client, Journal
from edgora.client.models.arrays import Arrays
from edgora.client.models.cards import Purpose
from edgora.client.models.ready import Ready
from edgora.client.models.results import Where
from edgora.compute.runtimes.own_models.folder import ModelFolder
from edgora.deploy.launch.nodes import NodeProcesses, node_processes
from edgora.deploy.scenario import load
from edgora.deploy.setup.own_models import install_model
from edgora.deploy.setup.runtimes import install_with_progress
from edgora.foundation.systems import usable_cores
from edgora.kernels.images import photo
from edgora.lab.benchmarks.work.generation import GenerationRow
from edgora.lab.machine import Machine
from edgora.lab.wallets import new_wallets
from edgora.outbound.clients import http_client
from edgora.wire import rest
from edgora.wire.errors import Broken, Unavailable
from edgora.wire.tasks.classes import is_class
from edgora.wire.tasks.runtimes import ONNX

_DEPOSIT_WEI = 10**18
_TOKENS = 128
_MOST_WARM_UPS = 15
"""Verified runs, until every server has computed one. The auditor of each is drawn."""
_TOLERANCE = 1e-4
_CLASSES_S = 120
_PURPOSES: tuple[Purpose, ...] = ("embed", "classify")
_WORDS = (
    "the a of to and in that with for on city phone server photo model answer river morning people question window "
    "engineer carries measures remembers builds quickly rarely green distant unpredictable photosynthesis Tuesday"
)


class Link(NamedTuple):
    name: str
    mbit: float
    round_trip_ms: int


LINKS = (Link("weak", 1, 80), Link("4G", 10, 40), Link("Wi-Fi", 100, 5))


class Row(msgspec.Struct, kw_only=True):
    model: Annotated[str, "median ms"]
    runtime: Annotated[Where, "runtime"]
    alone_ms: Annotated[float, "onnxruntime"]
    """onnxruntime on one thread. Like `ms`, it is a median."""
    ms: Annotated[float, "task"]
    difference: float
    """The largest from onnxruntime's outputs."""
    requests: Annotated[float, "requests"]
    sent_bytes: Annotated[int, "bytes sent"]
    pays_from: Annotated[dict[str, float], "{}"]
    """For each of LINKS: a device gains if it is so many times slower than `alone_ms`. It is computed, not measured."""
    cpu_ms: Annotated[dict[str, float], "{}"]
    """For each call, by kind of process, with the audits that fell into the row."""
    channel_ms: Annotated[float, "channel"] = 0


class Bulk(msgspec.Struct, kw_only=True):
    sentences: Annotated[int, "sentences to `embed`"]
    tokens: int
    cores: Annotated[int, "cores"]
    alone_s: Annotated[float, "onnxruntime, s"]
    """Tokenizer and onnxruntime on the same batches, with one session for each core."""
    seconds: Annotated[float, "Edgora, s"]
    tasks: int
    cpu_ms: Annotated[dict[str, float], "{}"]


class ModelsResult(msgspec.Struct, kw_only=True):
    machine: Machine
    rows: list[Row]
    bulk: Bulk
    generating: list[GenerationRow] = []


def bench_models(calls: int, sentences: int, progress: Console) -> ModelsResult:
    machine = Machine.measure()
    install_with_progress(ONNX, progress)
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as name:
        for task in _PURPOSES:
            install_model(task, ModelFolder(Path(name, "models")), progress)
        rows, bulk = asyncio.run(_on_platform(calls, sentences, Path(name), progress))
    return ModelsResult(machine=machine, rows=rows, bulk=bulk)


async def _on_platform(calls: int, sentences: int, folder: Path, progress: Console) -> tuple[list[Row], Bulk]:
    def as_a_user(nodes: NodeProcesses) -> tuple[list[Row], Bulk]:
        with _user(nodes, folder) as user:
            user.await_classes(2)
            progress.print("natively")
            rows = [user.row(task, "native", calls) for task in _PURPOSES]
            bulk = user.bulk(sentences)
            progress.print("in the sandbox")
            return rows + [user.row(task, "sandbox", calls) for task in _PURPOSES], bulk

    progress.print("starting a platform")
    settings = {"EDGORA_OWN_MODELS_DIR": str(folder / "models"), "EDGORA_RUNTIMES": ONNX}
    async with node_processes(load(None, []), progress, settings) as nodes:
        return await asyncio.to_thread(as_a_user, nodes)


@contextmanager
def _user(nodes: NodeProcesses, folder: Path) -> Iterator["_User"]:
    sent: list[int] = []

    def count(request: httpx2.Request) -> None:
        sent.append(len(request.content))

    urls, journal = list(nodes.urls.values()), Journal(folder / "journal")
    with (
        http_client(max_reply_bytes=None, event_hooks={"request": [count]}) as http,
        Client(urls, new_wallets(1)[0], journal=journal, http=http) as edge,
    ):
        edge.fund(_DEPOSIT_WEI)
        yield _User(edge, nodes, sent)


class _User(NamedTuple):
    edge: Client
    nodes: NodeProcesses
    sent: list[int]
    """The size of each request."""

    def await_classes(self, count: int) -> None:
        """Also until every server is in them, and has the sandbox's runtime."""
        end_s = time.monotonic() + _CLASSES_S
        while time.monotonic() < end_s:
            runtimes = self.edge.get("/v1/info", rest.Info).runtimes
            names = [runtime.name for runtime in runtimes if runtime.engine and is_class(runtime.name)]
            terms = [server.advert and server.advert.terms for server in self.edge.servers()]
            if len(names) == count and all(
                one and all(rest.terms_of(one).engine(name) for name in (ONNX, *names)) for one in terms
            ):
                return
            time.sleep(0.5)
        raise Unavailable(f"the servers have not formed their classes within {_CLASSES_S} s")

    def row(self, task: Purpose, where: Where, calls: int) -> Row:
        ready = Ready(task, task, {})
        words = " ".join(_sentences(_TOKENS))
        inputs = ready.pixels(photo())[0] if task == "classify" else next(iter(ready.batches(words, truncate=True)))
        inputs = {name: array if task == "classify" else array[:, :_TOKENS] for name, array in inputs.items()}
        session, model = _session(ready), self.edge.model(task, runtime=where)
        (expected,) = session(inputs)
        cold = set(self.nodes.urls)
        for _ in range(_MOST_WARM_UPS):
            if not (cold := cold - set(model.run(inputs).result.servers)):
                break
        difference = _difference(model.run(inputs)[0], expected)
        with (
            Client(self.edge.session.nodes, self.edge.wallet) as edge,
            edge.channel(edge.model(task, runtime=where)) as near,
        ):
            _difference(near(inputs)[0], expected)
            # They take turns, so that a machine which slows down slows both.
            turns = [(_seconds(session, inputs), _seconds(near, inputs)) for _ in range(calls)]
            alone_ms, channel_ms = (1000 * median(times) for times in zip(*turns, strict=True))
        before, requests = self._cpu_ms(), len(self.sent)
        ms = 1000 * median(_seconds(model.run, inputs) for _ in range(calls))
        cpu_ms, sent = self._cpu_ms(before, calls), self.sent[requests:]
        trips, size = len(sent) / calls, sum(sent) // calls
        return Row(
            model=ready.card.title + (f", {_TOKENS} tokens" if task == "embed" else ""),
            runtime=where,
            alone_ms=round(alone_ms, 1),
            ms=round(ms, 1),
            difference=difference,
            requests=round(trips, 1),
            sent_bytes=size,
            pays_from={
                link.name: round((ms + trips * link.round_trip_ms + size / (125 * link.mbit)) / alone_ms, 1)
                for link in LINKS
            },
            cpu_ms=cpu_ms,
            channel_ms=round(channel_ms, 1),
        )

    def bulk(self, count: int) -> Bulk:
        ready, texts = Ready("embed", "embed", {}), _sentences(count)
        cores = usable_cores()
        session = _session(ready)  # its runs may overlap, each in the thread that calls it
        with ThreadPoolExecutor(cores) as pool:
            for some in (texts[: count // 4], texts):  # the first round warms up
                began = time.perf_counter()
                batches = ready.batches(some)
                expected = batches.vectors([part for (part,) in pool.map(session, batches)], None, 0)
                alone_s = time.perf_counter() - began
        self.edge.embed(texts, runtime="native", progress=False)  # servers start a process for each core
        before, tasks, began = self._cpu_ms(), len(self.edge.journal.tasks()), time.perf_counter()
        vectors = self.edge.embed(texts, runtime="native", progress=False)
        seconds, cpu_ms = time.perf_counter() - began, self._cpu_ms(before)
        _difference(vectors, expected)
        return Bulk(
            sentences=count,
            tokens=vectors.tokens,
            cores=cores,
            alone_s=round(alone_s, 2),
            seconds=round(seconds, 2),
            tasks=len(self.edge.journal.tasks()) - tasks,
            cpu_ms=cpu_ms,
        )

    def _cpu_ms(self, before: Mapping[str, float] | None = None, calls: int = 1) -> dict[str, float]:
        now = {"client": 1000 * time.process_time(), **self.nodes.cpu_ms()}
        return {part: round((ms - (before or {}).get(part, 0)) / calls, 1) for part, ms in now.items()}


def _session(ready: Ready) -> Callable[[Arrays], Sequence[Any]]:
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"
    import onnxruntime

    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(ready.caller.file.path, options, providers=["CPUExecutionProvider"])
    return lambda inputs: session.run(None, inputs)


def _sentences(count: int) -> list[str]:
    """Of 5 to 20 words, as in the usual tests of sentence vectors."""
    rng, words = np.random.default_rng(0), _WORDS.split()
    return [" ".join(rng.choice(words, rng.integers(5, 21))) + "." for _ in range(count)]


def _seconds(call: Callable[[Arrays], object], inputs: Arrays) -> float:
    began = time.perf_counter()
    call(inputs)
    return time.perf_counter() - began


def _difference(ours: Any, expected: Any) -> float:
    difference = float(np.abs(ours - expected).max())
    if not difference <= _TOLERANCE:
        raise Broken(f"a result differs from that of onnxruntime by {difference:.1e}")
    return difference
