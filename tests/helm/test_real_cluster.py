"""The commands of docs/clusters.md on a real cluster: `make test-kubernetes`. A class's tests build on each other."""

import base64
import itertools
import re
import secrets
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

import httpx2
import numpy as np
import pytest

from edgora import Client
from edgora.adapters.net.loopback import free_port
from edgora.client import Wallet
from helm.namespace import CONTEXT, ROOT, Namespace, new_namespace
from support.platforms.waiting import until

pytestmark = [
    pytest.mark.needs("a cluster of Kubernetes that has our images"),
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not CONTEXT, reason="`make test-kubernetes CONTEXT=NAME` names the cluster"),
]

UPGRADE = "helm upgrade edgora ./deploy/helm/edgora --reset-then-reuse-values --timeout 20m"
PRODUCT = {"a": [[6]], "b": [[7]]}


def commands(words: str) -> str:
    """Return the manual's one block that has these words."""
    blocks = re.findall(r"```sh\n(.*?)```", (ROOT / "docs/clusters.md").read_text(), re.DOTALL)
    [block] = (block for block in blocks if words in block)
    return block


def get(url: str) -> Any:
    return httpx2.get(url, timeout=60).raise_for_status().json()


def await_budget(space: Namespace, disruptions: int) -> None:
    until(lambda: space.get("pdb/edgora-nodes")["status"]["disruptionsAllowed"] == disruptions, 2)


def trace(n: int) -> int:
    return int(np.trace(n * np.eye(50) @ np.eye(50)))


def slow_square(n: int) -> int:
    return sum(n * n for _ in range(100_000)) // 100_000


class TestTrial:
    @pytest.fixture(scope="class")
    @staticmethod
    def space(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Namespace]:
        with new_namespace(tmp_path_factory.mktemp("trial"), {"science": {"enabled": True}}) as made:
            yield made

    @pytest.fixture
    def node(self, space: Namespace) -> str:
        return space.forward("edgora-node0", 8000)

    def test_three_commands_give_a_result_and_helm_sees_a_task_paid(self, space: Namespace) -> None:
        port = free_port()
        first = commands("trial=true").replace(":8070", f":{port}").replace(" 8070", f" {port}:8070")
        assert "[[42.0]]" in "".join(space.run(first).split())
        assert "Succeeded" in space.run(commands("helm test").replace("8100:", ":"))

    def test_it_has_what_compose_has(self, space: Namespace) -> None:
        board = space.forward("edgora-board", 8080)
        until(lambda: len(get(f"{board}/board.json")["nodes"]) == 4, 1)
        solve = space.forward("edgora-allocators", 8190) + "/problems/mta/solve"
        assert "objective" in httpx2.post(solve, json={"solver": "greedy"}, timeout=300).raise_for_status().text
        call = {"jsonrpc": "2.0", "id": 1, "method": "eth_chainId", "params": []}
        assert httpx2.post(space.forward("edgora-chain-door", 8545), json=call).json()["result"] == hex(31337)
        space.run("kubectl wait --for condition=Complete job/edgora-fleet --timeout 10m")

    def test_a_map_of_numpy_work(self, node: str) -> None:
        with Client([node], Wallet.generate()) as edge:
            assert list(edge.map(trace, range(40))) == [50 * n for n in range(40)]

    def test_a_map_ends_right_while_sellers_come_and_go(self, space: Namespace, node: str) -> None:
        def sellers() -> list[dict[str, Any]]:
            return get(f"{node}/v1/servers")["items"][4:]

        def scale() -> None:
            space.run(commands("kubectl scale"))
            until(lambda: sum(seller["live"] for seller in sellers()) == 2, 2)
            space.run(UPGRADE)
            assert space.get("statefulset/edgora-seller")["spec"]["replicas"] == 2
            until(lambda: any(seller["tasks"] for seller in sellers()), 0.5)
            space.run("kubectl scale statefulset edgora-seller --replicas 0")
            space.run("kubectl wait --for delete pod/edgora-seller-0 pod/edgora-seller-1 --timeout 5m")

        space.run(f"{UPGRADE} --set fleet.enabled=false")  # so that all tasks are the map's
        assert sellers() == []
        sent, results = itertools.count(), []
        with Client([node], Wallet.generate()) as edge, ThreadPoolExecutor(1) as beside:
            scaling = beside.submit(scale)
            for result in edge.map(slow_square, itertools.takewhile(lambda _: not scaling.done(), sent)):
                results.append(result)
                wait([scaling], 0.05)  # at full speed, the map would leave a small cluster no time to start pods
            scaling.result()
        assert results == [n * n for n in range(next(sent) - 1)]
        assert not any(seller["live"] for seller in sellers())

    def test_a_restored_validator_votes_in_the_same_consortium(self, space: Namespace, node: str) -> None:
        volume = space.get("pvc/home-edgora-node1-0")["metadata"]["uid"]
        space.run(commands("paused="))
        await_budget(space, 1)
        assert space.get("pvc/home-edgora-node1-0")["metadata"]["uid"] != volume
        stored = base64.b64decode(space.get("configmap/edgora-trial-genesis")["binaryData"]["genesis.bin"])
        assert get(f"{node}/v1/info")["genesis"] == f"0x{stored.hex()}"

    def test_a_validator_without_a_pod_uses_up_the_budget(self, space: Namespace) -> None:
        space.run("kubectl scale statefulset edgora-node3 --replicas 0")
        space.run("kubectl wait --for delete pod/edgora-node3-0 --timeout 5m")
        until(lambda: space.get("pdb/edgora-nodes")["status"]["expectedPods"] == 3, 2)
        assert space.get("pdb/edgora-nodes")["status"]["disruptionsAllowed"] == 0
        space.run("kubectl scale statefulset edgora-node3 --replicas 1")
        await_budget(space, 1)

    def test_a_lost_disk_uses_up_the_budget_until_the_validator_is_replaced(self, space: Namespace, node: str) -> None:
        space.run("kubectl delete pvc/home-edgora-node3-0 pod/edgora-node3-0")
        until(lambda: "3 has lost its disk" in get(f"{node}/v1/tolerance")["sentence"], 2)
        lost = space.forward("edgora-node3", 8000)
        until(lambda: httpx2.get(f"{lost}/readyz", timeout=60).is_success, 2)
        probe = space.get("pod/edgora-node3-0")["spec"]["containers"][0]["readinessProbe"]["httpGet"]["path"]
        assert httpx2.get(lost + probe, timeout=60).status_code == 503
        await_budget(space, 0)
        space.run(commands("secret/node4"))
        await_budget(space, 1)
        until(lambda: sorted(get(f"{node}/v1/tolerance")["voting"]) == [0, 1, 2, 6], 2)  # 4 and 5 were sellers

    def test_uninstalling_leaves_no_volume_and_no_key_of_its_own(self, space: Namespace) -> None:
        space.run("kubectl delete secret edgora-node4; helm uninstall edgora")
        until(lambda: not space.get("pvc,secret")["items"], 2)


class TestConsortium:
    """On a chain outside the release, with another user id, and with public URLs that nobody reaches."""

    @pytest.fixture(scope="class")
    @staticmethod
    def space(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Namespace]:
        values = {
            "resources": {"node": {"requests": {"cpu": "200m", "memory": "512Mi"}, "limits": {"cpu": "750m"}}},
            "podSecurityContext": {"runAsUser": 1000710000, "runAsGroup": 0, "fsGroup": 1000710000},
        }
        with new_namespace(tmp_path_factory.mktemp("consortium"), values) as made:
            chain = "helm template outside ./deploy/helm/edgora --set trial=true --show-only templates/trial-chain.yaml"
            made.run(f"{chain} | kubectl create --filename -")
            made.run("kubectl rollout status statefulset/outside-chain deployment/outside-chain-door")
            made.environment |= {"URL": "http://outside-chain:8545", "TOKEN": secrets.token_hex(16)}
            yield made

    def test_one_forwarded_port_is_enough(self, space: Namespace) -> None:
        rpc = space.forward("outside-chain-door", 8545)
        space.run(commands("edgora genesis").replace("URL", rpc).replace("example.org", "invalid"))
        space.run(commands("chain.secret="))
        await_budget(space, 1)
        node, wallet = space.forward("edgora-node2", 8000), Wallet.generate()
        wallet.save(space.folder / "payer.key")
        gift = {"method": "anvil_setBalance", "params": [f"0x{wallet.address.hex()}", hex(10**20)]}
        httpx2.post(rpc, json={"jsonrpc": "2.0", "id": 1, **gift}).raise_for_status()
        space.run(f"edgora wallet deposit 10ether --key payer.key --node {node} --rpc {rpc} --yes")
        with Client([node], wallet) as edge:
            until(lambda: int(edge.account().balance) and all(server.live for server in edge.servers()), 1)
            assert {server.advert.terms.cores for server in edge.servers()} == {750}
            assert list(edge.map(slow_square, range(20))) == [n * n for n in range(20)]
            assert edge.call(lambda data: data[::-1], b"ab" * 2_000_000) == b"ba" * 2_000_000

    def test_what_spends_or_computes_needs_the_token(self, space: Namespace) -> None:
        space.run(commands("gateway.enabled"))
        token = {"Authorization": f"Bearer {space.environment['TOKEN']}"}
        for url, body in (
            (space.forward("edgora-gateway", 8070) + "/v1/run/matmul", PRODUCT),
            (space.forward("edgora-allocators", 8190) + "/problems/mta/solve", {"solver": "greedy"}),
        ):
            assert httpx2.post(url, json=body, timeout=60).status_code == 401
            answer = httpx2.post(url, json=body, headers=token, timeout=300)
            assert answer.status_code == 200, answer.text
        assert "42.0" in space.run("helm test edgora --logs")

    def test_a_changed_secret_counts_after_a_rollout(self, space: Namespace) -> None:
        space.run(f"""
            edgora keys move --home secret/node0 --url http://edgora-node0:8000 --public-url https://moved.invalid
            kubectl delete secret edgora-node0
            kubectl create secret generic edgora-node0 --from-file=secret/node0
            {UPGRADE} --set podAnnotations.restart=1
        """)
        assert "every node runs the new revision" in space.run(commands("job/edgora-rollout"))
        node = space.forward("edgora-node1", 8000)
        until(lambda: "moved.invalid" in str(get(f"{node}/v1/servers")["items"][0]["keys"]), 2)
