"""`edgora bench calls --part limits`: what native work is billed at its first use, and how users take turns.

Each run starts `edgora up`, and each row has new users. The Python of another release runs this file too, as a script,
so it imports only names that every release from 0.10.0 on has.
"""

import asyncio
import json
import random
import runpy
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from statistics import median
from typing import Annotated, Any

import msgspec

from edgora import AsyncClient, Wallet
from edgora.lab.benchmarks.work.crowds_run import _platform, trivial_in
from edgora.wire.errors import Broken
from edgora.wire.tasks.environments import FUEL_PER_MS

_PRICE, _WEI_PER_SECOND = "0.03", 30 * 1000 * FUEL_PER_MS
_SCRIPT = "import time\n\ndef work(seconds):\n    began = time.time()\n    time.sleep(seconds)\n    return began\n"
"""Sleep is billed like work, and does not depend on the machine's load."""
_NATIVE: dict[str, Any] = {"runtime": "native", "verify": False}
"""`work` returns the time of its start, on which two servers would never agree."""
_Work = Callable[[float], float]


class LimitRow(msgspec.Struct):
    what: Annotated[str, "at a function's first use"]
    edgora: Annotated[float, "Edgora"]
    release: Annotated[float | None, "release"]


def bench_limits(release: Path | None) -> list[LimitRow]:
    """`release` is the Python of an environment that has another release of Edgora."""
    ours, theirs = _figures_of(sys.executable), _figures_of(str(release.absolute())) if release else {}
    rows = {
        "calls": "seconds billed for native calls of 9, 0.01 and 3 s",
        "map": "a native map of 30 s whose items differ a hundredfold: billed over used",
        "beside map": "items of another's map that start while a call waits",
        "beside flood": "calls of another's flood that start while a call waits",
        "first calls": "a new client's first 200 calls at once, as a multiple of one call's time",
    }
    return [LimitRow(what, ours[name], theirs.get(name)) for name, what in rows.items()]


def _figures_of(python: str) -> dict[str, float]:
    ended = subprocess.run([python, "-P", __file__], capture_output=True, check=False)
    if ended.returncode:
        raise Broken(f"the run under {python} failed: {ended.stderr[-2_000:].decode(errors='replace')}")
    return msgspec.json.decode(ended.stdout, type=dict[str, float])


@asynccontextmanager
async def _new_user(urls: list[str], **limits: Any) -> AsyncIterator[AsyncClient]:
    async with AsyncClient(urls, Wallet.generate()) as edge:
        yield edge.limited(**limits)


async def _billed_s(edge: AsyncClient) -> float:
    """Return what the chain has taken, once all tasks are settled."""
    while int((funds := await edge.account()).reserved):  # noqa: ASYNC110 - the ledger is another process
        await asyncio.sleep(0.5)
    return int(funds.spent) / _WEI_PER_SECOND


async def _three_calls(urls: list[str], work: _Work) -> float:
    async with _new_user(urls, price=_PRICE, **_NATIVE) as edge:
        for seconds in 9, 0.01, 3:
            await edge.call(work, seconds)
        return await _billed_s(edge)


async def _uneven_map(urls: list[str], work: _Work) -> float:
    items = random.Random(0).sample([0.045] * 40 + [0.4] * 3 + [4.5] * 6, 49)
    async with _new_user(urls, price=_PRICE, **_NATIVE) as edge:
        async for _ in edge.map(work, items):
            pass
        return await _billed_s(edge) / sum(items)


async def _passing(urls: list[str], work: _Work, seats: int, *, as_map: bool) -> int:
    """Return how many of one user's items start after another user's call is made, and before that starts."""
    async with (
        _new_user(urls, expected_seconds=10, **_NATIVE) as heavy,
        _new_user(urls, expected_seconds=3, **_NATIVE) as light,
    ):

        async def starts() -> list[float]:
            if as_map:
                return [began async for began in heavy.map(work, [3] * 6 * seats)]
            return await asyncio.gather(*(heavy.limited(price=_PRICE).call(work, 3) for _ in range(6 * seats)))

        await asyncio.gather(light.call(work, 0), heavy.fund(10**18))
        others = asyncio.ensure_future(starts())
        await asyncio.sleep(5)
        asked, began = time.time(), await light.call(work, 3)
        return sum(asked < other < began for other in await others)


async def _first_calls(urls: list[str], trivial: Callable[[int], int]) -> float:
    async with _new_user(urls) as edge:

        async def seconds(count: int) -> float:
            began = time.perf_counter()
            if await asyncio.gather(*(edge.call(trivial, n) for n in range(count))) != list(range(1, count + 1)):
                raise Broken("a result differs from that of CPython")
            return time.perf_counter() - began

        return await seconds(200) / median([await seconds(1) for _ in range(30)])


async def _measure(urls: list[str], trivial: Callable[[int], int], work: _Work) -> dict[str, float]:
    async with _new_user(urls) as edge:
        await asyncio.gather(edge.call(trivial, 0), edge.limited(runtime="native").call(trivial, 0))  # servers are up
        seats = sum(-(-s.advert.terms.cores // 1000) for s in await edge.servers() if s.advert and s.advert.terms)
    return {
        "first calls": median([await _first_calls(urls, trivial) for _ in range(3)]),
        "calls": await _three_calls(urls, work),
        "map": await _uneven_map(urls, work),
        "beside map": await _passing(urls, work, seats, as_map=True),
        "beside flood": await _passing(urls, work, seats, as_map=False),
    }


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as name, _platform(Path(name)) as nodes:
        (script := Path(name) / "work.py").write_text(_SCRIPT)
        functions = trivial_in(Path(name)), runpy.run_path(str(script))["work"]
        json.dump(asyncio.run(_measure(nodes, *functions)), sys.stdout)
