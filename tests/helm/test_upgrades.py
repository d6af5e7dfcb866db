"""The chart under Helm, a real API server and its controllers: upgrades repair nodes, and never take the quorum."""

import json
import re
import secrets
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from helm.control_plane import HELM, PROGRAMS, ControlPlane, control_plane
from helm.kubelet import MEMBERS, QUORUM, Kubelet, running_kubelet
from support.platforms.waiting import until

pytestmark = [
    pytest.mark.needs("a control plane of Kubernetes, a download of 700 MB"),
    pytest.mark.timeout(300),
    pytest.mark.skipif(not PROGRAMS.exists(), reason="`make test-full` installs the control plane"),
]

ROOT = Path(__file__).parents[2]
CHART = ROOT / "deploy/helm/edgora"
KEY = "key-of-the-provider"
URL = f"https://chain.example/v3/{KEY}"


@dataclass
class Release:
    plane: ControlPlane
    kubelet: Kubelet

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        environment = self.plane.environment | {"HELM_NAMESPACE": self.kubelet.namespace, "URL": URL}
        return subprocess.run(command, env=environment, cwd=ROOT, capture_output=True, text=True, check=False)

    def install(self, *values: str, chart: Path = CHART) -> None:
        settings = (f"--set={value}" for value in (f"chain.rpc={URL}", "images.node=old", *values))
        done = self.run(HELM, "install", "edgora", str(chart), *settings)
        assert done.returncode == 0, done.stderr

    def upgrade(self, *values: str, timeout: str = "5m") -> bool:
        settings = (f"--set={value}" for value in ("rollout.patienceSeconds=600", *values))
        done = self.run(HELM, "upgrade", "edgora", str(CHART), "--reuse-values", f"--timeout={timeout}", *settings)
        assert done.returncode == 0 or "post-upgrade hooks failed" in done.stderr, done.stderr
        return done.returncode == 0

    def await_all(self) -> None:
        """Wait until all nodes vote, and from then on count how few do."""
        until(lambda: len(self.kubelet.caught_up()) == MEMBERS)
        self.kubelet.fewest_voting = MEMBERS

    def listed(self, kind: str, group: str = "api/v1") -> list[dict]:
        return self.plane.call("GET", self.kubelet.path(kind, group))["items"]


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    with control_plane(tmp_path_factory.mktemp("kubernetes")) as started:
        yield started


@pytest.fixture
def release(plane: ControlPlane, tmp_path: Path) -> Iterator[Release]:
    name, strictest = f"test-{secrets.token_hex(4)}", {"pod-security.kubernetes.io/enforce": "restricted"}
    plane.call("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": strictest}})
    until(lambda: plane.call("GET", f"/api/v1/namespaces/{name}/serviceaccounts")["items"])
    with running_kubelet(plane, name, tmp_path) as kubelet:
        yield Release(plane, kubelet)


def test_an_upgrade_repairs_a_wrong_image_and_then_a_wrong_chain(release: Release) -> None:
    kubelet = release.kubelet
    release.install("images.node=missing", "chain.rpc=https://wrong.example", "ingress.host=node{i}.example.org")
    until(lambda: len(release.listed("pods")) == MEMBERS)
    assert release.upgrade("images.node=new"), kubelet.said
    assert kubelet.images() == ["new"] * 4

    release.await_all()  # they vote, though none is ready
    assert release.upgrade(f"chain.rpc={URL}"), kubelet.said
    assert [node.chain for node in kubelet.nodes.values()] == [URL] * 4
    assert kubelet.fewest_voting == QUORUM
    assert KEY not in json.dumps([release.listed("pods"), release.listed("controllerrevisions", "apis/apps/v1")])


def test_a_bad_image_takes_one_node_at_most_and_a_rollback_brings_it_back(release: Release) -> None:
    kubelet = release.kubelet
    release.install()
    release.await_all()
    assert not release.upgrade("images.node=missing", timeout="2s")
    assert kubelet.images() == ["old"] * 4
    while len(kubelet.nodes) == MEMBERS:  # on a busy machine it may give up before it has begun
        assert not release.upgrade("images.node=crashes", "rollout.patienceSeconds=2")
    assert "edgora-node0 is" in kubelet.said
    assert kubelet.images() == ["old"] * 3
    assert release.run(HELM, "rollback", "edgora", "1").returncode == 0, kubelet.said
    assert kubelet.images() == ["old"] * 4
    assert kubelet.fewest_voting == QUORUM


def test_a_node_stays_while_a_member_elsewhere_is_down_or_one_here_only_observes(release: Release) -> None:
    kubelet = release.kubelet
    kubelet.elsewhere = {2, 3}
    release.install("nodes={0,1}")
    release.await_all()
    kubelet.elsewhere = {2}
    assert not release.upgrade("images.node=new", "rollout.patienceSeconds=1")
    assert "the quorum of 3 needs edgora-node0: only servers [0, 1, 2] vote" in kubelet.said
    assert kubelet.images() == ["old", "old"]

    kubelet.observers, kubelet.elsewhere = {3}, {2, 3}
    assert not release.upgrade("images.node=new", "rollout.patienceSeconds=1")
    assert kubelet.images() == ["old", "old"]

    kubelet.observers = {1}
    assert not release.upgrade("images.node=new", "rollout.patienceSeconds=1")
    assert kubelet.nodes[0].image == "old"

    kubelet.observers = set()
    assert release.upgrade("images.node=new"), kubelet.said
    assert kubelet.images() == ["new", "new"]
    assert kubelet.fewest_voting == QUORUM


def test_the_manuals_way_from_the_second_release_keeps_the_volumes(release: Release, tmp_path: Path) -> None:
    archived = subprocess.run(["git", "-C", ROOT, "archive", "600788a8", "deploy"], capture_output=True, check=False)
    if archived.returncode:
        pytest.skip("this checkout has no history back to that release")
    subprocess.run(["tar", "-x", "-C", tmp_path], input=archived.stdout, check=True)
    kubelet = release.kubelet
    release.install("images.node=", chart=tmp_path / "deploy/helm/edgora")
    release.await_all()
    volumes = [claim["metadata"]["uid"] for claim in release.listed("persistentvolumeclaims")]

    page = (ROOT / "docs/upgrades.md").read_text()
    [commands] = re.findall(r"<!-- executed by tests/helm/test_upgrades.py -->\n```sh\n(.*?)```", page, re.DOTALL)
    in_namespace = 'kubectl() { command kubectl --namespace "$HELM_NAMESPACE" "$@"; }\n'
    done = release.run("/bin/sh", "-ec", in_namespace + commands)
    assert done.returncode == 0, done.stderr + kubelet.said

    until(lambda: "edgora-node:0.1.0" not in kubelet.images())
    release.await_all()
    assert [node.chain for node in kubelet.nodes.values()] == [URL] * 4
    assert [claim["metadata"]["uid"] for claim in release.listed("persistentvolumeclaims")] == volumes
    assert len(volumes) == MEMBERS
    assert KEY not in json.dumps([release.listed("pods"), release.listed("statefulsets", "apis/apps/v1")])
    assert KEY not in release.run(HELM, "get", "all", "edgora").stdout
