"""A scenario names a policy in the folder `policies`, or the weights of a training job."""

import shutil
import sys
from pathlib import Path

import pytest

from edgora.allocator import registry
from edgora.allocator.allocd.engine import WARM_UP_ROUND
from edgora.allocator.policies import is_bundled
from edgora.allocator.privacy.mining import MINERS
from edgora.allocator.sole import SolePolicy
from edgora.wire.errors import EdgoraError

JOB = "job:0123456789abcdef"


@pytest.fixture(autouse=True)
def folders(tmp_path, monkeypatch):
    shutil.copytree(Path(__file__).parents[3] / "policies", tmp_path / "policies")
    (files := tmp_path / "jobs" / JOB[4:] / "files").mkdir(parents=True)
    for target in (tmp_path / "policies/mine.npz", files / "policy.npz"):
        shutil.copy(registry.shipped_policies()["baas:ddqn"], target)  # of the default size, as a job trains it
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("EDGORA_JOBS_DIR", str(tmp_path / "jobs"))
    monkeypatch.setattr(sys, "path", [*sys.path])
    yield
    sys.modules.pop("example", None)


@pytest.mark.parametrize("name", ["example:Soonest", "baas:mine.npz", f"baas:{JOB}"])
def test_it_decides_under_its_name_and_no_vote_can_load_it(name):
    plan = SolePolicy(name).decide(WARM_UP_ROUND, None)
    assert (plan.policy, len(plan.pairs)) == (name, 2)
    assert not is_bundled(name)


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("baas:other.npz", "put the file"),
        ("baas:job:ff", "training job"),
        (JOB, f"name it baas:{JOB}"),
        ("nix:X", "nix"),
    ],
)
def test_a_wrong_name_says_what_to_do(name, words):
    with pytest.raises(EdgoraError, match=words):
        SolePolicy(name)


def test_a_miner_takes_only_its_own_papers_weights():
    with pytest.raises(EdgoraError, match="baas"):
        MINERS.create_miner(JOB, 0.5)
