"""Platforms for the modules whose tests leave it as they found it, and clusters of consensus nodes alone.

Each test is a UE of its own. Nodes and allocators write the spans of every task to a file, so that
tracing is on under all of these tests.
"""

from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from edgora.client import Wallet
from support.platforms.cluster import Cluster
from support.platforms.embedded import Embedded
from support.platforms.hosted import Hosted


@pytest.fixture(scope="package")
def spans(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Where the platform's spans go, one a line."""
    return tmp_path_factory.mktemp("traces") / "spans.jsonl"


@pytest.fixture(scope="package")
def platform(spans: Path) -> Iterator[Embedded]:
    running = Embedded(
        "market.file_ms=600000",  # a task may be held for as long as a test looks at it
        "market.margin_ms=240000",  # the ledger refuses tasks once payments are half of this behind
    )
    with pytest.MonkeyPatch.context() as environment:  # read when the nodes start
        environment.setenv("EDGORA_TRACE", "file")
        environment.setenv("EDGORA_TRACE_FILE", str(spans))
        running.__enter__()
    try:
        yield running
    finally:
        running.__exit__()


@pytest.fixture(scope="module")
def rich(platform: Hosted) -> Wallet:
    """A UE with money, for tests that do not look at its account."""
    return platform.funded(10**17)


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[Cluster]:
    """Its links are real ones. Those in memory carry every embedded platform."""
    made = Cluster(tmp_path, "tls")
    await made.wires.reserve()
    yield made
    await made.stop(*list(made.nodes))


@pytest.fixture
async def embedded(tmp_path: Path) -> AsyncIterator[Cluster]:
    made = Cluster(tmp_path, "memory", checkpoint_every=8, timeout_ms=500)
    yield made
    await made.stop(*list(made.nodes))
