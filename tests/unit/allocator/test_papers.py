"""Papers are known by their entry points: a user's beside ours, a broken one beside those that work."""

import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from edgora.allocator import papers, registry
from edgora.allocator.allocd.engine import WARM_UP_ROUND
from edgora.allocator.live import propose
from edgora.allocator.policies import live_policy
from edgora.wire.errors import NotFound, Refused
from edgora.wire.market.transactions import Allocation, Reason


@pytest.fixture
def install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Install a package that registers `auction`, with this source, as a wheel would leave it."""

    def installed(source: str) -> None:
        (tmp_path / "my_auction.py").write_text(textwrap.dedent(source))
        metadata = tmp_path / "my_auction-1.0.dist-info"
        metadata.mkdir()
        (metadata / "METADATA").write_text("Metadata-Version: 2.1\nName: my-auction\nVersion: 1.0\n")
        (metadata / "entry_points.txt").write_text("[edgora.papers]\nauction = my_auction:PAPER\n")
        monkeypatch.syspath_prepend(tmp_path)
        papers._registered.cache_clear()

    yield installed
    monkeypatch.undo()
    sys.modules.pop("my_auction", None)
    papers._registered.cache_clear()


def test_a_users_package_registers_as_ours_do(install) -> None:
    install("""
        from edgora.allocator.mta.problem import MtaProblem
        from edgora.allocator.papers import Paper

        PAPER = Paper(problem="my_auction:AUCTION", rounds="my_auction:AUCTION")

        class Auction(MtaProblem):
            name = "auction"

        AUCTION = Auction()
    """)
    assert {"auction", "mta"} <= set(papers.names())
    assert registry.problem("auction").name == "auction"
    made = propose(WARM_UP_ROUND, live_policy("auction:greedy-global"), 1.0)
    assert isinstance(made, Allocation)
    assert made.policy == "auction:greedy-global"
    with pytest.raises(Refused, match=r"auction has no learners: use baas or privacy"):
        registry.learning("auction")


@pytest.mark.parametrize(
    ("source", "why"),
    [
        ("raise ValueError('half an installation')", "cannot be imported: ValueError: half an installation"),
        ("import a_solver_library", "needs the library a_solver_library"),
        ("PAPER = 3", "my_auction:PAPER is not a Paper"),
    ],
)
def test_a_paper_that_cannot_be_used_costs_only_itself(install, source: str, why: str) -> None:
    install(source)
    with pytest.raises(Refused, match=why):
        registry.problem("auction")
    assert registry.problem("mta").name == "mta"
    assert "auction" not in papers.names_offering("rounds")
    silent = propose(WARM_UP_ROUND, live_policy("auction:greedy"), 1.0)
    assert isinstance(silent, Reason)
    assert why in silent.subject


def test_an_unknown_name_is_refused_with_the_known_ones() -> None:
    with pytest.raises(NotFound, match="use one of baas, dpe, mta, privacy, tcr"):
        papers.paper("knapsack")


@pytest.mark.parametrize("name", papers.names())
def test_every_part_that_a_paper_names_is_there(name: str) -> None:
    paper = papers.paper(name)
    for kind in ("problem", "rounds", "plans", "mining", "learners", "goals"):
        assert not getattr(paper, kind) or papers.load_part(name, kind) is not None
    assert all(callable(getattr(papers.load_part(name, "reproduction"), item)) for item in paper.items)


def test_names_are_listed_without_importing_a_paper() -> None:
    code = "import sys; from edgora.allocator import papers; assert papers.names(); assert 'numpy' not in sys.modules"
    subprocess.run([sys.executable, "-c", code], check=True)
