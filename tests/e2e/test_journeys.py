"""Follows tasks from a REST request to their payment, on one `edgora up`. `make test-integration` begins with these.

Nodes, chain, Redis, allocator and gateway are the real ones, outside this process. Every result is audited.
"""

import subprocess
from dataclasses import dataclass, replace
from pathlib import Path

import httpx2
import psutil
import pytest
import redis
from web3 import Web3

from e2e.local_platform import EDGORA, platform
from edgora import Client
from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.client import MemoryJournal, Wallet
from edgora.deploy.launch.processes import find_redis
from support.checks.first_curl import printed_urls
from support.platforms import web
from support.platforms.embedded import ECHO, own_module
from support.platforms.waiting import catch_up, until, until_healthy
from support.runtimes.python_runtime import INSTALL_S, python_offered

pytestmark = [
    pytest.mark.timeout(INSTALL_S),
    pytest.mark.skipif(not (find_anvil() and find_redis()), reason="needs anvil and Redis 6.2"),
]

SETTINGS = (
    "faults.allowed=true",
    "policy=qlearning",
    "market.audit_bps=10000",
    "market.batch_ms=500",
    "market.proposal_ms=3000",
    "market.draw_ms=60000",
)
LIAR = 3


@dataclass
class Running:
    folder: Path
    process: psutil.Process
    nodes: list[str]
    urls: dict[str, str]
    http: httpx2.Client

    def get(self, path, node=1):
        return self.http.get(self.nodes[node] + path).json()

    def multiply(self):
        """Have the gateway multiply two matrices. Return the job, once the product is found right."""
        body = {"a": [[1, 2], [3, 4]], "b": [[5, 6], [7, 8]]}
        answer = self.http.post(f"{self.urls['gateway']}/v1/run/matmul", json=body)
        assert answer.json().get("c") == [[19, 22], [43, 50]], answer.text
        return self.http.get(f"{self.urls['gateway']}/v1/jobs/{answer.headers['Edgora-Job']}").json()

    def paid(self, job, node=1):
        path = f"/v1/tasks/{job['tasks'][-1]}"
        until(lambda: self.get(path, node).get("state") in {"SETTLED", "REFUNDED"})
        task = self.get(path, node)
        assert task["state"] == "SETTLED"
        return task

    def placed_by(self, job):
        return self.get(f"/v1/tasks/{self.paid(job)['id']}/why")["decided_by"]["server"]["algorithm"]

    def child(self, words):
        return next(child for child in self.process.children(recursive=True) if words in " ".join(child.cmdline()))

    @property
    def chain(self):
        return Web3(Web3.HTTPProvider(self.urls["chain"])).eth

    def stake(self, server):
        told = self.get("/v1/contract")
        contract = self.chain.contract(Web3.to_checksum_address(told["address"]), abi=told["abi"], decode_tuples=True)
        return contract.functions.server(server).call().stake


@pytest.fixture(scope="module")
def up(tmp_path_factory):
    folder = tmp_path_factory.mktemp("journeys")
    with (
        python_offered(),
        platform(folder / "run", folder / "log", *(f"--set={setting}" for setting in SETTINGS)) as (process, nodes),
        web.client() as http,
    ):
        yield Running(
            folder / "run", psutil.Process(process.pid), nodes, printed_urls((folder / "log").read_text()), http
        )


@pytest.fixture(autouse=True)
def healthy(up):
    """An earlier test may have suspended a node."""
    until_healthy(up.nodes)


@pytest.fixture
def edge(up):
    with Client(up.nodes, wallet=Wallet.generate(), journal=MemoryJournal()) as client:
        yield client


def test_a_rest_request_is_computed_and_paid_on_the_chain(up):
    task = up.paid(up.multiply())
    transaction = until(lambda: up.get(f"/v1/batches/{task['batch']}")["chain_tx"])
    receipt = up.chain.get_transaction_receipt(transaction)
    evidence = up.get(f"/v1/tasks/{task['id']}/evidence")
    assert (receipt.status, receipt.to.lower()) == (1, evidence["contract"].lower())
    assert up.chain.call({"to": receipt.to, "data": evidence["calldata"]})[-1] == 1
    assert int(task["amount"]) > 0


def test_the_allocator_places_a_task_through_redis(up):
    until(lambda: up.placed_by(up.multiply()) == "qlearning")  # a plan that comes late gives way to the greedy one
    port = up.child("redis-server").net_connections()[0].laddr.port
    with redis.Redis("127.0.0.1", port) as bus:
        assert bus.info("commandstats")["cmdstat_xadd"]["calls"] > 0


def test_a_python_function_is_checked_by_a_second_server(up, edge):
    assert edge.limited(verify=True).call(lambda n: len(str(3**n)), 1000) == 478
    assert [edge.finish(task).state for task in edge.journal.tasks()][-1] == "SETTLED"


def test_a_server_that_lies_is_fined_and_the_user_refunded(up, edge):
    def lie(word):
        where = ("--home", up.folder / f"node{LIAR}", "--folder", up.folder)
        subprocess.run([*EDGORA, "node", "lie", word, *where], check=True, capture_output=True)

    stakes = [up.stake(server) for server in range(4)]
    edge.fund(10**16)
    lie("false_result")
    try:
        ended = edge.finish(edge.submit(replace(own_module(ECHO, b"the truth"), source=LIAR, at_source=True)).task)
    finally:
        lie("none")
    assert (ended.executor, ended.state, ended.reason.code, ended.amount) == (LIAR, "REFUNDED", "LOST_DISPUTE", "0")
    until(lambda: up.stake(LIAR) < stakes[LIAR])
    assert [up.stake(server) for server in range(LIAR)] == stakes[:LIAR]


def test_tasks_go_on_while_the_primary_hangs(up):
    primary = up.get("/v1/status")["primary"]
    other, consensus = (primary + 1) % 4, up.child(f"node{primary}/consensus.toml")
    consensus.suspend()
    try:
        job = up.multiply()
        assert up.get("/v1/status", other)["primary"] != primary
    finally:
        consensus.resume()
    height = up.paid(job, primary)["height"]
    catch_up(up.nodes)
    blocks = [up.get(f"/v1/blocks/{height}", node)["header"] for node in range(4)]
    assert len({header["hash"] for header in blocks}) == 1


def test_tasks_go_on_while_redis_hangs(up):
    bus = up.child("redis-server")
    bus.suspend()
    try:
        assert up.placed_by(up.multiply()) == "greedy"
        until(lambda: "bus" in up.get("/v1/status")["broken"])
        status = subprocess.run(
            [*EDGORA, "status", f"--node={up.nodes[0]}"], capture_output=True, text=True, check=True
        )
        assert "the bus (Redis) does not answer" in status.stdout
    finally:
        bus.resume()
    until(lambda: up.placed_by(up.multiply()) == "qlearning")
