"""What docs/experiments.md says of the shipped scenarios holds in virtual time, and the examples of its pages run."""

import re
import shlex
import subprocess
import sys
from functools import cache
from pathlib import Path

import msgspec
import numpy as np
import pytest
from scipy import stats

from edgora.deploy.scenario import load
from edgora.lab.policy_sim import run_virtual
from integration.test_manual import assert_shown
from support.plugins.sizes import sized

DOCS = Path(__file__).parents[2] / "docs"


@cache
def figures(scenario: str, seed: int, *settings: str) -> dict[str, float | None]:
    return run_virtual(load(Path(scenario), [f"seed={seed}", *settings])).figures()


def is_above(figure: str, scenario: str, higher: str, lower: str, *shared: str, seeds: int = 5) -> bool:
    """Whether the paired 95 % interval of the difference between two settings lies above 0."""
    one, other = (
        [figures(scenario, seed, setting, *shared)[figure] for seed in range(1, seeds + 1)]
        for setting in (higher, lower)
    )
    return bool(stats.ttest_rel(one, other).confidence_interval().low > 0)


@pytest.fixture
def edf(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    code = re.findall(r"^```python\n(.*?)^```$", (DOCS / "policies.md").read_text(), re.S | re.M)
    (tmp_path / "manual_edf.py").write_text(next(block for block in code if "class Edf" in block))
    monkeypatch.syspath_prepend(tmp_path)
    return "policy=manual_edf:Edf"


def mean(figure: str, scenario: str, *settings: str, seeds: int = 5) -> float:
    return float(np.mean([figures(scenario, seed, *settings)[figure] for seed in range(1, seeds + 1)]))


def blocks(page: str, kind: str) -> list[str]:
    return re.findall(rf"^```{kind}\n(.*?)^```$", (DOCS / page).read_text(), re.S | re.M)


@pytest.mark.slow
def test_the_optimum_of_each_round_loses_over_time(edf: str) -> None:
    assert is_above("missed_share", "rush", "policy=exact", edf, seeds=10)
    assert is_above("utility", "rush", edf, "policy=exact", seeds=10)


@pytest.mark.slow
def test_naming_a_policy_leaves_no_slot_idle_however_far_apart_rounds_may_be() -> None:
    times = ("market.proposal_ms=1000", "market.round_ms=400")
    named, own = (mean("missed_share", "rush", f"policy={name}", *times) for name in ("greedy-global", "default"))
    assert named == pytest.approx(own, abs=0.03)


@pytest.mark.slow
@pytest.mark.parametrize("scenario", ["rush", "commute", "baas"])
def test_deadline_is_at_least_as_good_as_the_manuals_policy(scenario: str, edf: str) -> None:
    assert mean("missed_share", scenario, "policy=deadline") <= mean("missed_share", scenario, edf)
    assert mean("utility", scenario, "policy=deadline") >= mean("utility", scenario, edf)


@pytest.mark.slow
@pytest.mark.parametrize(("cloud", "failed", "seconds"), [(0, 0.133, 2.8), (1, 0.092, 2.3)])
def test_edgecloudsims_published_points_return(cloud: int, failed: float, seconds: float) -> None:
    run = ("edgecloudsim", "fleet.ues=200", f"device.policy.cloud={cloud}")
    missed, queue_ms, compute_ms = (
        mean(figure, *run, seeds=sized(1, 5)) for figure in ("missed_share", "queue_ms", "compute_ms")
    )
    assert missed == pytest.approx(failed, rel=0.15)
    assert queue_ms + compute_ms == pytest.approx(1000 * seconds, rel=0.15)


@pytest.mark.slow
def test_blocks_of_one_transaction_win_only_among_few_validators(tmp_path: Path) -> None:
    study = tmp_path / "ledger.toml"
    study.write_text(next(block for block in blocks("experiments.md", "toml") if "consensus_bits_s" in block))

    def latency_ms(validators: int, txs: int) -> float:
        settings = f"virtual.validators={validators}", f"consensus.block_txs={txs}"
        return mean("latency_mean_ms", str(study), *settings, seeds=sized(1, 5))

    assert latency_ms(4, 1) < latency_ms(4, 4) < latency_ms(31, 4) < latency_ms(31, 1)


@pytest.mark.slow
def test_in_commute_handover_shortens_the_wait() -> None:
    assert is_above("latency_p50_ms", "commute", "city.handover=never", "city.handover=strongest")
    tasks = run_virtual(load(Path("commute"))).tasks
    assert np.mean([task.handed_over and not task.missed for task in tasks]) > 0.1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("figure", "paper", "baseline"),
    [
        ("utility", "policy=exact", "policy=random"),
        ("plan_objective", "fleet.allocation=tcr:priced", "fleet.allocation=tcr:gucaa"),
        ("plan_objective", "fleet.allocation=dpe:priced", "fleet.allocation=dpe:gucaa"),
        ("grants_reputation", "servers.3.policy=baas:exact", "servers.3.policy=exact"),
        ("mining_reward", "fleet.mining.policy=DRLO", "fleet.mining.policy=EO"),
    ],
)
@pytest.mark.timeout(300)
def test_in_papers_each_policy_beats_its_baseline_in_its_own_measure(figure: str, paper: str, baseline: str) -> None:
    varies_much = figure in {"mining_reward", "grants_reputation"}  # from seed to seed
    seeds = 10 if varies_much else sized(3, 10)
    # tcr's plans take most of a run's time. So CI lets it plan one wave, and none where another paper is measured.
    cheaper = ["fleet.tasks=8"] * ("tcr:" in paper) if figure == "plan_objective" else ["fleet.allocation=dpe:gucaa"]
    cheaper += ["fleet.tasks=2"] * (figure == "mining_reward")  # the miners send tasks of their own
    assert is_above(figure, "papers", paper, baseline, *sized(cheaper, []), seeds=seeds)


@pytest.mark.parametrize("learner", ["qlearning", "baas:qlearning", "baas:dqn", "baas:ddqn"])
def test_the_papers_learners_decide_rounds_without_training_first(learner: str) -> None:
    row = figures("rush", 1, f"policy={learner}", "city.seconds=10")
    assert row["rounds_decided"] == row["rounds"]
    assert row["utility"]


@pytest.mark.slow
def test_another_process_gets_the_same_bits_with_all_five_papers() -> None:
    settings = sized(["fleet.tasks=16"], [])  # a wave for each planner
    program = (
        "import sys, msgspec, pathlib; from edgora.deploy import scenario\n"
        "from edgora.lab import policy_sim as virtual\n"
        f"run = virtual.run_virtual(scenario.load(pathlib.Path('papers'), {settings}))\n"
        "sys.stdout.buffer.write(msgspec.msgpack.encode(run))"
    )
    theirs = subprocess.run([sys.executable, "-c", program], check=True, capture_output=True).stdout
    assert theirs == msgspec.msgpack.encode(run_virtual(load(Path("papers"), settings)))


@pytest.mark.slow
def test_the_examples_of_the_city_and_of_the_environment_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "200")
    (tmp_path / "streets.toml").write_text(blocks("city.md", "toml")[0])
    (tmp_path / "circles.py").write_text(blocks("city.md", "python")[0])
    edgora = Path(sys.executable).with_name("edgora")
    commands = [[edgora, *shlex.split(line)[1:]] for line in blocks("city.md", "sh")[:2]]
    commands[1] += sized(["--seeds", "1..1", "--set", "city.seconds=5"], [])
    exec(blocks("policies.md", "python")[-1], {})
    for command in commands:
        done = subprocess.run(command, cwd=tmp_path, check=False, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        if command is commands[0]:  # a seed fixes the figures on one machine only
            assert_shown("docs/city.md", done.stdout, varying=r"[\d,]+ ± [\d,]+")
