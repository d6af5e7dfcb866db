"""Papers are known by their entry points: a user's beside ours, a broken one beside those that work."""

import runpy
import subprocess
import sys
import textwrap
from pathlib import Path

import numpy as np
import pytest

from edgora.allocator import papers, registry
from edgora.allocator.allocd.engine import WARM_UP_ROUND
from edgora.allocator.experiment import Results, sweep
from edgora.allocator.experiment.pieces import input_digest
from edgora.allocator.experiment.problem import ProblemWork
from edgora.allocator.live import propose
from edgora.allocator.policies import live_policy
from edgora.lab.demo.one_paper import scenario_of
from edgora.lab.experiments.sweep import ScenarioWork
from edgora.wire.errors import EdgoraError, NotFound, Refused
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


COUNTING = """
    from edgora.allocator.base import BaseProblem, Found, SolverOptions, StrictStruct
    from edgora.allocator.papers import Paper

    class One(SolverOptions, frozen=True):
        def solve(self, instance, search): return Found(1)

    class Auction(BaseProblem):
        name, settings_type, instance_type, solver_classes = "auction", StrictStruct, StrictStruct, {"one": One}
        plan_type = int
        def objective(self, instance, plan): return plan
        def generate(self, seed, settings): return settings
        def slack(self, instance, plan): return {}
        def trivial_plan(self, instance): return 0

    AUCTION = Auction()
    PAPER = Paper(problem="my_auction:AUCTION", rounds="my_auction:AUCTION")
"""


@pytest.mark.parametrize(
    ("right", "wrong", "why"),
    [
        ("plan_type = int\n        def objective", "def worth", r"Auction lacks plan_type, objective\(\)"),
        ("def solve", "def run", r"solve\(\) for the solver one"),
        ("StrictStruct, {", "dict, {", "StrictStruct as instance_type"),
        ("Auction()", "Auction", "is a class"),
        ("Found(1)", "1", "One returned int"),
        ("Found(1)", "1 / 0", "One raised ZeroDivisionError"),
        ("Found(1)", "Found('one')", "no plan of auction"),
    ],
)
def test_a_mistake_in_a_derived_problem_is_named(install, right: str, wrong: str, why: str) -> None:
    install(COUNTING.replace(right, wrong))
    with pytest.raises(EdgoraError, match=why):
        registry.solve("auction", "one", None)


def test_a_derived_problem_needs_more_only_for_rounds_and_a_demo(install) -> None:
    install(COUNTING)
    assert registry.solve("auction", "one", None).objective == 1
    with pytest.raises(Refused, match="lacks from_round"):
        papers.load_part("auction", "rounds")
    with pytest.raises(Refused, match="auction has no demo"):
        scenario_of("auction")


def test_an_experiment_reuses_no_result_of_an_edited_paper(install, tmp_path: Path) -> None:
    install(source := COUNTING.replace("plan_type = int", "plan_type, from_round = int, id"))
    works = (
        (ProblemWork("auction"), {"solver": "one"}),
        (ScenarioWork("paper-mta", "virtual"), {"policy": "auction:one"}),
    )
    before = {input_digest(work.checked_inputs(settings)) for work, settings in works}
    (tmp_path / "my_auction.py").write_text(textwrap.dedent(source.replace("Found(1)", "Found(2)")))
    assert before.isdisjoint(input_digest(work.checked_inputs(settings)) for work, settings in works)


def test_a_checkpoint_of_a_users_learner_is_reused_only_on_request(install, tmp_path: Path, monkeypatch) -> None:
    install("""
        from edgora.allocator.baas.paper import PAPER as BAAS
        from edgora.allocator.papers import Paper

        PAPER = Paper(problem=BAAS.problem, learners=BAAS.learners)
    """)
    monkeypatch.setattr(Results, "save_further_tables", lambda *_: [])  # plots take long
    monkeypatch.setattr(Results, "save_plot", lambda *_: [])
    settings = {"algo": "qlearning", "U": 2, "M": 2, "algo.slots": 20, "algo.copies": 20, "play.slots": 1}

    def reuses(problem: str, *, resume: bool) -> bool:
        out = tmp_path / f"{problem}-{resume}"
        sweep(problem, settings, {}, range(1), out)
        [folder] = (out / "policies").iterdir()
        (folder / "seen").touch()
        (out / "pieces.jsonl").unlink()
        sweep(problem, settings, {}, range(1), out, resume=resume)
        return (folder / "seen").exists()

    assert reuses("baas", resume=False)
    assert reuses("auction", resume=True)
    assert not reuses("auction", resume=False)


def test_a_problem_without_the_base_class_works_as_far_as_it_goes(install, caplog) -> None:
    install("""
        from edgora.allocator.papers import Paper

        class Auction:
            def draw(self, seed, settings): return [seed]

        AUCTION, PAPER = Auction(), Paper(problem="my_auction:AUCTION")
    """)
    assert registry.draw(registry.problem("auction"), 3, {}) == [3]
    with pytest.raises(Refused) as refused:
        registry.solve("auction", "one", [3])
    members = {name for name in (*dir(registry.Problem), *registry.Problem.__annotations__) if name[0] != "_"}
    assert set(refused.value.detail.partition(" lacks ")[2].split(", ")) == members - {"draw"}
    assert caplog.text.count(refused.value.detail) == 1


@pytest.mark.parametrize(
    ("method", "answer"),
    [
        *(("slack", answer) for answer in ({"room": [False]}, {"room": [1, np.False_]}, {"room": "3"}, [1], None)),
        *(("objective", answer) for answer in (None, [1, 2], True)),
        ("generate", None),
    ],
)
def test_a_papers_wrong_answer_is_refused_with_its_method(method, answer) -> None:
    problem = runpy.run_path(str(Path(__file__).parents[3] / "examples/paper/regret_paper/problem.py"))["PROBLEM"]

    def solve():
        instance = problem.draw(0, {})
        return problem.solution(instance, "trivial", 0, problem.nothing(instance), 0.0, 0.0)

    problem.slack = lambda *_: {"one": 2, "array": np.ones(2), "list": [np.float64(1), np.int64(0)]}
    assert solve().objective == 0
    setattr(problem, method, lambda *_: answer)
    with pytest.raises(EdgoraError, match=rf"regret's {method}\(\)"):
        solve()
