"""docs/clusters.md on a real Swarm, of the one engine that is here: a stack whose nodes have a task computed and paid."""

import os
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import httpx2
import pytest
from docker.errors import APIError

from e2e.local_platform import EDGORA
from e2e.stack import CONTAINER_TIMEOUT, NODES, ROOT, docker_client, run
from edgora.adapters.net.loopback import free_port
from edgora.kernels.images import photo
from support.platforms.waiting import eventually

pytestmark = [
    pytest.mark.needs("an engine that may become a swarm, and minutes for a second stack"),
    pytest.mark.docker,
    CONTAINER_TIMEOUT,
]

NAME = f"edgora-swarm-{os.getpid()}"
LABELS = [f"edgora.node{i}" for i in NODES]


@pytest.fixture
def swarm(engine: None) -> Iterator[str]:
    """A swarm of this engine alone, whose host has every label; its id."""
    client = docker_client()
    if client.info()["Swarm"]["LocalNodeState"] != "inactive":
        pytest.skip("this engine is part of a swarm, which is not ours to change")
    host = client.nodes.get(client.swarm.init(advertise_addr="127.0.0.1"))
    try:
        host.update({**host.attrs["Spec"], "Labels": dict.fromkeys(LABELS, "yes")})
        yield host.id
    finally:
        run("docker", "stack", "rm", NAME, check=False)
        client.swarm.leave(force=True)
        for volume in client.volumes.list(filters={"name": f"{NAME}_node"}):
            with suppress(APIError):  # a container that is still ending holds it
                volume.remove(force=True)


async def test_a_stack_has_a_task_computed_and_paid(swarm: str, tmp_path: Path) -> None:
    ports, chain_port = [free_port() for _ in NODES], free_port()
    environment = {
        **os.environ,
        **{f"EDGORA_NODE{i}_PORT": str(port) for i, port in enumerate(ports)},
        "EDGORA_CHAIN_PORT": str(chain_port),
        "EDGORA_NODE_IMAGE": "edgora-node",
        "EDGORA_ALLOCATOR_IMAGE": "edgora-allocator",
        "EDGORA_HOME": str(tmp_path / "user"),
        "ETH_RPC_URL": f"http://127.0.0.1:{chain_port}",
    }

    def edgora(*words: str) -> str:
        return run(*EDGORA, *words, env=environment).stdout.decode()

    def deploy(file: Path) -> None:
        command = ("docker", "stack", "deploy", "--resolve-image", "never", "--compose-file", str(file), NAME)
        run(*command, env=environment)

    async def rpc(method: str, *given: str) -> bool:
        asked = {"jsonrpc": "2.0", "id": 1, "method": method, "params": given}
        try:
            async with httpx2.AsyncClient(timeout=60) as http:
                answer = await http.post(environment["ETH_RPC_URL"], json=asked)
        except httpx2.HTTPError:
            return False
        return "result" in answer.json()

    deploy(ROOT / "deploy/swarm/chain.yml")
    await eventually(lambda: rpc("eth_blockNumber"))
    genesis, secret = f"--folder={tmp_path}/genesis", f"--homes={tmp_path}/secret"
    urls = [f"http://127.0.0.1:{port}" for port in ports]
    edgora("genesis", genesis, secret, "--network-url=http://node{i}:8000", *(f"--public-url={url}" for url in urls))
    edgora("deploy", genesis, secret, f"--rpc={environment['ETH_RPC_URL']}")
    deploy(Path(shutil.copy(ROOT / "deploy/swarm/stack.yml", tmp_path)))

    async def ready() -> bool:
        async with httpx2.AsyncClient(timeout=60) as http:
            try:
                return all([(await http.get(f"{url}/readyz")).status_code == 200 for url in urls])
            except httpx2.HTTPError:
                return False

    await eventually(ready)
    nodes = [word for url in urls for word in ("--node", url)]
    user = edgora("wallet", "address").strip()
    assert await rpc("anvil_setBalance", user, hex(10**18))
    edgora("wallet", "deposit", "0.1ether", "--yes", *nodes)
    (tmp_path / "photo.png").write_bytes(photo())
    words = ("--kernel", "sobel", "--out", str(tmp_path / "edges.png"), "--settled", "--yes", "--deadline", "900")
    edgora("submit", str(tmp_path / "photo.png"), *words, *nodes)
    assert (tmp_path / "edges.png").read_bytes().startswith(b"\x89PNG")
