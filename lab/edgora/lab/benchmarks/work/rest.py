"""`edgora bench calls --part rest`: the README's request, photos and matrices, to a gateway and to plain FastAPI.

Each gateway first gets its 1,000 jobs, as on a platform that has run for a while. The systems take turns, so that a slow
minute of the machine meets all of them.
"""

import asyncio
import io
import math
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from itertools import count, groupby
from pathlib import Path
from statistics import median
from typing import Annotated, NamedTuple

import httpx2
import msgspec
import numpy as np
import psutil
from PIL import Image
from rich.console import Console

from edgora.deploy.launch.nodes import process_cpu_ms
from edgora.kernels.images import photo
from edgora.lab.benchmarks.work.crowds_run import started_up
from edgora.outbound.clients import async_http_client
from edgora.wire.errors import Broken

_PATH = "/v1/run/matmul"
_POLL_S = 0.5
_TURNS_WITH_FILES = 3
_PATIENCE_S = 300
_numbers = count()


class RestSizes(NamedTuple):
    """How much is measured."""

    kept_jobs: int = 1_000
    callers: int = 32
    turns: int = 5
    turn_s: float = 4
    has_allocators: bool = True
    backlog: int = 256
    photos: tuple[tuple[int, int], ...] = ((1280, 960), (4000, 3000))
    matrix_rows: int = 1_000


class RestRow(msgspec.Struct):
    """The figures of one system under one load."""

    system: Annotated[str, "system"]
    what: Annotated[str, "a request"]
    requests: int
    median_ms: Annotated[float, "median ms"]
    p99_ms: Annotated[float | None, "99th percentile"]
    """None for fewer than 100 requests."""
    per_s: Annotated[float | None, "a second"]
    cpu_ms: Annotated[float, "processor ms"]
    """For each request, over all processes but the callers'."""
    blocks: Annotated[float | None, "blocks"]


class _Server(NamedTuple):
    system: str
    pid: int
    url: str
    node: str = ""


@dataclass
class _Load:
    """One row's load, and what its turns have added up to."""

    server: _Server
    what: str
    callers: int
    """0 for one request, which is followed until it is paid."""
    path: str = _PATH
    file: bytes = b""
    """What each request sends. Without it, that is the README's product."""
    has_backlog: bool = False
    """Whether another app has filled the gateway with background jobs. The row's rate is then of those jobs."""
    background_jobs: int = 0
    times_ms: list[float] = field(default_factory=list)
    seconds: float = 0
    cpu_ms: float = 0
    blocks: int = 0

    def row(self) -> RestRow:
        times, n = sorted(self.times_ms), len(self.times_ms)
        return RestRow(
            self.server.system,
            self.what,
            n,
            median_ms=median(times),
            p99_ms=times[math.ceil(0.99 * n) - 1] if n >= 100 else None,
            per_s=(self.background_jobs if self.has_backlog else n) / self.seconds if self.callers else None,
            cpu_ms=self.cpu_ms / (n + self.background_jobs),
            blocks=self.blocks / (n + self.background_jobs) if self.server.node else None,
        )


def bench_rest(sizes: RestSizes, release: Path | None, progress: Console) -> list[RestRow]:
    """`release` is the Python of an environment that has another release of Edgora. Raises Broken."""
    pythons = {"Edgora": sys.executable} | ({"release": str(release.absolute())} if release else {})
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as folder, ExitStack() as stack:
        gateways = []
        for system, python in pythons.items():
            Path(folder, system).mkdir()
            pid, where = stack.enter_context(started_up(Path(folder, system), python, allocators=sizes.has_allocators))
            gateways.append(_Server(system, pid, where["gateway"], where["nodes"][0]))
        plain = stack.enter_context(_plain_fastapi())
        crowds = {"1 caller": 1, f"{sizes.callers} callers": sizes.callers}
        loads = [_Load(each, "a task alone, until it is paid", 0) for each in gateways]
        for kind, path in (("tasks", _PATH), ("a channel", f"{_PATH}?channel=true")):
            loads += [_Load(each, f"{kind}, {who}", n, path) for who, n in crowds.items() for each in gateways]
        loads += [_Load(plain, f"plain FastAPI, {who}", n) for who, n in crowds.items()]
        loads += [_Load(each, "1 caller, behind a full backlog", 1, has_backlog=True) for each in gateways]
        for kernel, what, file in _large_inputs(sizes):
            for how, query in (("", ""), (", unchecked", "?verify=false")):
                loads += [_Load(each, what + how, 1, f"/v1/run/{kernel}{query}", file) for each in gateways]
            loads.append(_Load(plain, f"{what}, plain FastAPI", 1, f"/large/{kernel}", file))
        try:
            asyncio.run(_measure(gateways, loads, sizes, progress))
        except (httpx2.HTTPError, TimeoutError) as error:
            raise Broken(f"a server gave no answer, or paid no task: {error!r}") from error
    return [load.row() for load in loads]


def _large_inputs(sizes: RestSizes) -> Iterator[tuple[str, str, bytes]]:
    """Yield a kernel, the name of a load, and its file."""
    rng = np.random.default_rng(1)
    for width, height in sizes.photos:
        scene = np.asarray(Image.open(io.BytesIO(photo())).convert("RGB").resize((width, height)))
        grainy = (scene + rng.integers(-4, 5, scene.shape, np.int16)).clip(0, 255)  # like a camera's, for PNG's time
        Image.fromarray(grainy.astype(np.uint8)).save(file := io.BytesIO(), "JPEG", quality=90)
        for kernel in ("blur", "sobel"):
            yield kernel, f"{kernel} of {width} x {height}", file.getvalue()
    a, b = rng.random((2, sizes.matrix_rows, sizes.matrix_rows)).tolist()
    yield "matmul", f"matmul of {sizes.matrix_rows:,} rows", msgspec.json.encode({"a": a, "b": b})


@contextmanager
def _plain_fastapi() -> Iterator[_Server]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # uvicorn sets it only on sockets of its own
        words = f"-m uvicorn {__package__}.plain_matmul:app --log-level=warning --fd={listener.fileno()}".split()
        with subprocess.Popen([sys.executable, *words], pass_fds=[listener.fileno()]) as process:
            try:
                yield _Server("FastAPI", process.pid, f"http://127.0.0.1:{listener.getsockname()[1]}")
            finally:
                process.terminate()


async def _measure(gateways: list[_Server], loads: list[_Load], sizes: RestSizes, progress: Console) -> None:
    async with AsyncExitStack() as stack:
        callers = [
            await stack.enter_async_context(async_http_client(timeout=_PATIENCE_S)) for _ in range(sizes.callers)
        ]
        for gateway in gateways:
            progress.print(f"{gateway.system}: filling the gateway with {sizes.kept_jobs:,} jobs")
            for _ in range(math.ceil(sizes.kept_jobs / len(callers))):
                await asyncio.gather(*(_multiply(http, gateway.url + _PATH) for http in callers))
            await _await_payment(callers[0], gateway)
        for _, group in groupby(loads, lambda load: load.what.partition(",")[0] if load.file else load.what):
            rivals = list(group)
            progress.print(rivals[0].what)
            for _ in range(min(sizes.turns, _TURNS_WITH_FILES) if rivals[0].file else sizes.turns):
                for load in rivals:
                    async with _backlog(load, callers[-1], sizes.backlog) if load.has_backlog else nullcontext():
                        await _take_turn(load, callers, sizes.turn_s)


@asynccontextmanager
async def _backlog(load: _Load, http: httpx2.AsyncClient, size: int) -> AsyncIterator[None]:
    """Queue `size` background jobs before the block, count those that end in it, and await the rest."""
    url = load.server.url

    async def unfinished() -> int:
        return sum([len((await http.get(f"{url}/v1/jobs?state={state}")).json()) for state in ("queued", "running")])

    async def send(jobs: int) -> int:
        posts = (http.post(f"{url}{_PATH}?wait=false", json=_factors(next(_numbers))) for _ in range(jobs))
        return sum(answer.is_success for answer in await asyncio.gather(*posts))

    await send(size)
    await send(size - await unfinished())
    before = await unfinished()
    yield
    load.background_jobs += before - await unfinished()
    while await unfinished():  # noqa: ASYNC110 - another process has the jobs
        await asyncio.sleep(_POLL_S)


async def _take_turn(load: _Load, callers: list[httpx2.AsyncClient], seconds: float) -> None:
    server, url = load.server, load.server.url + load.path

    async def call(http: httpx2.AsyncClient) -> float:
        return await (_send(http, url, load.file) if load.file else _multiply(http, url))

    async def call_in_a_row(http: httpx2.AsyncClient) -> None:
        load.times_ms.append(await call(http))
        while load.callers and time.perf_counter() < began + seconds:
            load.times_ms.append(await call(http))

    if load.callers and not load.file:
        await call(callers[0])  # opens the channel
    height, cpu_ms, began = await _height(callers[0], server), _cpu_ms(server), time.perf_counter()
    await asyncio.gather(*map(call_in_a_row, callers[: load.callers or 1]))
    if not load.callers:
        await _await_payment(callers[0], server)
    load.seconds += time.perf_counter() - began
    load.cpu_ms += sum(ms - cpu_ms.get(pid, 0) for pid, ms in _cpu_ms(server).items())
    load.blocks += await _height(callers[0], server) - height
    await asyncio.sleep(_POLL_S)  # the draws for its last results must not fall into another's turn


def _factors(n: int) -> dict[str, list[list[int]]]:
    return {"a": [[n, 2], [3, 4]], "b": [[5, 6], [7, 8]]}


async def _multiply(http: httpx2.AsyncClient, url: str) -> float:
    """Return the milliseconds of one request. No two are equal, so none can be answered from memory."""
    n, began = next(_numbers), time.perf_counter()
    answer = await http.post(url, json=_factors(n))
    if not answer.is_success or answer.json()["c"] != [[5 * n + 14, 6 * n + 16], [43, 50]]:
        raise Broken(f"a request got no right product: {answer.text[:500]}")
    return 1000 * (time.perf_counter() - began)


async def _send(http: httpx2.AsyncClient, url: str, file: bytes) -> float:
    """Return the milliseconds of one request with a file."""
    began = time.perf_counter()
    (await http.post(url, content=file)).raise_for_status()
    return 1000 * (time.perf_counter() - began)


async def _await_payment(http: httpx2.AsyncClient, server: _Server) -> None:
    async with asyncio.timeout(_PATIENCE_S):
        while True:
            await asyncio.sleep(_POLL_S)
            (newest,) = (await http.get(f"{server.node}/v1/tasks?limit=1")).json()["items"]
            if newest["state"] == "SETTLED":
                return


async def _height(http: httpx2.AsyncClient, server: _Server) -> int:
    return int((await http.get(f"{server.node}/v1/status")).json()["committed_height"]) if server.node else 0


def _cpu_ms(server: _Server) -> dict[int, float]:
    spent = {}
    for process in (root := psutil.Process(server.pid), *root.children(recursive=True)):
        with suppress(psutil.Error):
            spent[process.pid] = process_cpu_ms(process.pid)
    return spent
