"""The compose project under test: the repository's own file with every profile, under a name and on ports of its own.

The project is run with the `docker compose` commands that a user has, and single containers with the docker SDK. What
was started is removed with its volumes; nothing else is touched. Times in here only end a wait that would be endless.
"""

import asyncio
import base64
import json
import os
import re
import secrets
import subprocess
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import cache, cached_property
from pathlib import Path
from typing import Any

import docker
import httpx2
import msgspec
import pytest

from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.net.loopback import free_port
from edgora.client import AsyncClient, Wallet
from edgora.client.keys.trust import unhex
from edgora.wire import rest
from support.checks.first_curl import OWN_PAGE
from support.platforms.waiting import eventually

ROOT = Path(__file__).resolve().parents[2]
NODES = range(4)
ONE_SHOTS = ("genesis", "deployer")
PLATFORM = ("chain", "chain-door", "redis", "node0", "node1", "node2", "node3", "allocator", "board", "gateway")
SERVICES = (*PLATFORM, "faults", "prometheus")
VOLUMES = ("genesis", "deployer", "chain", "node0", "node1", "node2", "node3")
_POLL_ENGINE_S = 2.0
_ENDLESS_S = 600.0
CONTAINER_TIMEOUT = pytest.mark.timeout(_ENDLESS_S, func_only=True)
"""Containers are no children of pytest, so the time that they wait for a processor counts (`patience.py`).

Fixtures are left out, because the first one builds the images. Each of their commands has a limit of its own.
"""
PATIENCE_MS = 600_000
"""For tasks: a busy machine is no reason to refuse one."""


@cache
def docker_client() -> docker.DockerClient:
    return docker.from_env(timeout=int(_ENDLESS_S))


def engine_answers() -> bool:
    """Whether a container engine with compose is there."""
    try:
        docker_client().ping()
        subprocess.run(["docker", "compose", "version"], check=True, capture_output=True, timeout=_ENDLESS_S)
    except OSError, subprocess.SubprocessError, docker.errors.DockerException:
        return False
    return True


def run_container(image: str, *command: str, statuses: Sequence[int] = (0,), **options: Any) -> str:
    """Run a command in a new container without a network, and return all that it printed."""
    container = docker_client().containers.create(image, list(command), network_mode="none", **options)
    try:
        container.start()
        status = container.wait()["StatusCode"]
        said = container.logs().decode()
    finally:
        container.remove(force=True, v=True)
    assert status in statuses, f"{image} {command} ended with {status}:\n{said[-4000:]}"
    return said


def run(
    *command: str, data: bytes | None = None, check: bool = True, env: dict[str, str] | None = None
) -> subprocess.CompletedProcess[bytes]:
    """A command; its words are in the error if it fails."""
    done = subprocess.run(command, input=data, capture_output=True, timeout=2 * _ENDLESS_S, env=env, check=False)
    if check and done.returncode != 0:
        words = (done.stdout + done.stderr).decode(errors="replace")[-4000:]
        raise AssertionError(f"{' '.join(command)} ended with {done.returncode}:\n{words}")
    return done


class Stack:
    """A compose project: the platform as these files of deploy/ start it, with further profiles."""

    def __init__(self, env_files=("science.env", "faults.env"), profiles=("obs", "science")) -> None:
        self.project = f"edgora-e2e-{os.getpid()}-{secrets.token_hex(3)}"
        self.ports = [free_port() for _ in NODES]
        self.chain_port, self.board_port, self.prometheus_port = free_port(), free_port(), free_port()
        self.gateway_port, self.allocator_port = free_port(), free_port()
        lines = "".join((ROOT / "deploy" / name).read_text() for name in env_files).splitlines()
        self.env = {
            **os.environ,
            **dict(line.split("=", 1) for line in lines if line and not line.startswith("#")),
            **{f"EDGORA_NODE{i}_PORT": str(port) for i, port in enumerate(self.ports)},
            "EDGORA_CHAIN_PORT": str(self.chain_port),
            "EDGORA_BOARD_PORT": str(self.board_port),
            "EDGORA_GATEWAY_PORT": str(self.gateway_port),
            "EDGORA_ALLOCATOR_PORT": str(self.allocator_port),
            "EDGORA_CORS_ORIGINS": OWN_PAGE,
            "EDGORA_PROMETHEUS_PORT": str(self.prometheus_port),
        }
        self.env["COMPOSE_PROFILES"] = ",".join((self.env["COMPOSE_PROFILES"], *profiles))
        self.urls = [f"http://127.0.0.1:{port}" for port in self.ports]
        self.chain_url = f"http://127.0.0.1:{self.chain_port}"
        self.board_url = f"http://127.0.0.1:{self.board_port}"

    # ---- commands

    def compose(self, *arguments: str, data: bytes | None = None, check: bool = True) -> bytes:
        """`docker compose` for this project; its standard output."""
        return self.composed(*arguments, data=data, check=check).stdout

    def composed(
        self, *arguments: str, data: bytes | None = None, check: bool = False
    ) -> subprocess.CompletedProcess[bytes]:
        """As `compose`, with status and standard error."""
        command = ("docker", "compose", "--project-name", self.project, "--file", str(ROOT / "docker-compose.yml"))
        if arguments[0] == "up":
            arguments = ("up", "--no-build", *arguments[1:])  # `build` has made the images
        return run(*command, *arguments, data=data, check=check, env=self.env)

    def typed(self, line: str, **variables: str) -> str:
        """Run a line of the manual as it stands there, and return all that it printed."""
        project = {"COMPOSE_PROJECT_NAME": self.project, "COMPOSE_FILE": str(ROOT / "docker-compose.yml")}
        done = run("sh", "-ec", line, data=b"", env=self.env | project | variables)
        return (done.stdout + done.stderr).decode()

    def logs(self, *options: str) -> bytes:
        """Of all containers, also those that stay out of the terminal."""
        return self.compose("logs", "--no-color", *options, *self.containers(), check=False)

    def build(self, services=("genesis", "gateway-image", "chain", "allocator", "fleet", "science")) -> None:
        """One image after the other: an engine without BuildKit would make the shared layers twice at a time."""
        for service in () if os.environ.get("TEST_IMAGES") == "built" else services:  # by CI's `make images`
            self.compose("build", service)

    def down(self) -> None:
        self.compose("kill", check=False)  # how containers end in order is tested before
        self.remove("--volumes", "--remove-orphans")

    def remove(self, *options: str) -> None:
        """`docker compose down`, after which no container is left.

        Docker 20.10 now and then miscounts a network's endpoints, and keeps the empty network (moby/moby#43286).
        """
        done = self.composed("down", *options)
        assert done.returncode == 0 or done.stderr.rstrip().endswith(b"has active endpoints"), done.stderr.decode()
        assert self.containers() == {}

    def save_logs(self) -> Path:
        """Everything that the containers said, kept where git does not look."""
        path = ROOT / "run" / f"{self.project}.log"
        path.parent.mkdir(exist_ok=True)
        states = json.dumps({name: found["State"] for name, found in self.containers().items()}, indent=1).encode()
        path.write_bytes(states + b"\n" + self.logs("--timestamps"))
        return path

    # ---- containers

    def containers(self) -> dict[str, dict[str, Any]]:
        """Service -> what the engine says of its container, running or not."""
        labels = [f"com.docker.compose.project={self.project}", "com.docker.compose.oneoff=False"]
        found = docker_client().containers.list(all=True, filters={"label": labels}, ignore_removed=True)
        return {container.labels["com.docker.compose.service"]: container.attrs for container in found}

    def container(self, service: str) -> docker.models.containers.Container:
        return docker_client().containers.get(self.containers()[service]["Id"])

    def exec(self, service: str, *command: str) -> bytes:
        """What a command in a running container says."""
        status, (output, errors) = self.container(service).exec_run(list(command), demux=True)
        assert status == 0, f"{service}: {command} ended with {status}: {output} {errors}"
        return output or b""

    def sick(self) -> dict[str, str]:
        """Services that are not as they must be, with their state; empty when all is well. The fleet is apart."""
        states = {name: found["State"] for name, found in self.containers().items()}
        found = {}
        for service in SERVICES:
            state = states.get(service, {"Status": "missing"})
            if (state["Status"], state.get("Health", {}).get("Status")) != ("running", "healthy"):
                found[service] = str(state)[:400]
        for service in ONE_SHOTS:
            state = states.get(service, {"Status": "missing", "ExitCode": None})
            if (state["Status"], state["ExitCode"]) != ("exited", 0):
                found[service] = f"{state['Status']} {state['ExitCode']}"
        return found

    async def all_well(self) -> None:
        """Wait until every container is healthy, one-shots are done and every node votes in an active view."""
        sick: dict[str, str] = {}

        async def look() -> bool:
            nonlocal sick
            sick = await asyncio.to_thread(self.sick)
            return not sick

        try:
            await eventually(look, _POLL_ENGINE_S)
        finally:
            if sick:
                print(f"not healthy: {sick}")
        await self.quorum()

    async def quorum(self, nodes: Sequence[int] = NODES) -> None:
        """Wait until REST of these nodes answers and at least three of all are ready.

        One node alone may be out of its view for as long as nobody else leaves it (ledger.md 10): with three others
        ready that is no fault.
        """
        async with httpx2.AsyncClient(timeout=20.0) as http:

            async def look() -> bool:
                replies = await asyncio.gather(*(self._status(http, i, "/readyz") for i in NODES))
                return all(replies[i] is not None for i in nodes) and sum(code == 200 for code in replies) >= 3

            await eventually(look)

    async def _status(self, http: httpx2.AsyncClient, node: int, path: str) -> int | None:
        try:
            return (await http.get(self.urls[node] + path)).status_code
        except httpx2.HTTPError:
            return None

    async def fleet_done(self) -> None:
        async def ended() -> bool:
            fleet = (await asyncio.to_thread(self.containers)).get("fleet")
            return fleet is None or fleet["State"]["Status"] == "exited"

        await eventually(ended, _POLL_ENGINE_S)

    # ---- nodes

    @cached_property
    def genesis_id(self) -> str:
        """From the volume, so that clients trust no node's word for it."""
        document = json.loads(self.exec("node0", "cat", "/genesis/genesis.json"))
        found: str = document["genesis_id"]
        return found

    def client(self, first: int = 0, wallet: Wallet | None = None) -> AsyncClient:
        """A UE whose nearby node is `first`; it knows the others too."""
        urls = [self.urls[(first + step) % len(self.urls)] for step in NODES]
        return AsyncClient(urls, wallet, genesis_id=self.genesis_id)

    async def get[T](self, node: int, path: str, kind: type[T]) -> T:
        """A resource of one node and no other."""
        async with httpx2.AsyncClient(timeout=60.0) as http:
            reply = await http.get(self.urls[node] + path)
            assert reply.status_code == 200, f"node {node} {path}: {reply.status_code} {reply.text}"
            return msgspec.json.decode(reply.content, type=kind)

    @asynccontextmanager
    async def contract(self) -> AsyncIterator[RpcChain]:
        info = await self.get(0, "/v1/info", rest.Info)
        chain = RpcChain(self.chain_url, unhex(info.market_address))
        try:
            yield chain
        finally:
            await chain.close()

    async def height(self, node: int) -> int:
        """How far a node has committed; -1 while it does not answer."""
        try:
            return (await self.get(node, "/v1/status", rest.Status)).committed_height
        except httpx2.HTTPError, AssertionError:
            return -1

    async def primary(self) -> int:
        """The primary of the highest active view."""
        found = [await self.get(i, "/v1/status", rest.Status) for i in NODES]
        return max((s.view, s.primary) for s in found if s.view_active)[1]

    async def caught_up(self, node: int) -> None:
        """Wait until a node is as far as the others were when we asked."""
        goal = max([await self.height(i) for i in NODES])

        async def look() -> bool:
            return await self.height(node) >= goal

        await eventually(look)

    async def headers(self, node: int, upto: int) -> dict[int, str]:
        """Height -> block hash by one node's ledger; a state transfer leaves out what came before it."""
        found: dict[int, str] = {}
        for first in range(1, upto + 1, 256):
            path = f"/v1/headers?from={first}&to={min(upto, first + 255)}"
            found |= {h.height: h.hash for h in (await self.get(node, path, rest.HeaderList)).items}
        return found

    async def ledgers_agree(self) -> list[dict[int, str]]:
        """Each node's blocks up to the height that all have reached; fails where two differ or one has gone."""
        common = min([await self.height(i) for i in NODES])
        chains = [await self.headers(i, common) for i in NODES]
        for height in range(1, common + 1):
            said = [chain[height] for chain in chains if height in chain]
            assert len(set(said)) == 1, f"block {height}: {[chain.get(height) for chain in chains]}"
            assert len(said) >= 2, f"block {height} is kept by {len(said)} nodes"
        assert all(common in chain for chain in chains), f"not every node has block {common}"
        return chains


# ---- looking for a secret --------------------------------------------------------------------------------------------


def disguises(marker: bytes) -> list[bytes]:
    """The marker as it would look raw, in hex, or within base64 at each of its three alignments."""
    found = [marker, marker.hex().encode(), marker.hex().upper().encode()]
    for shift in range(3):
        coded = base64.b64encode(bytes(shift) + marker + bytes(2))
        # The characters that depend on the marker alone: the neighbours' bits are in the first and last ones.
        found.append(coded[-(-8 * shift // 6) : (8 * (shift + len(marker))) // 6])
    return [*found, *(f.replace(b"+", b"-").replace(b"/", b"_") for f in found[3:])]


def told(text: bytes, marker: bytes) -> bool:
    """Whether the text has the marker in any disguise."""
    return any(form in text for form in disguises(marker))


def volumes_tell(volumes: Sequence[str], marker: bytes) -> list[str]:
    """Files of these volumes that have the marker in any disguise."""
    patterns = [word for form in disguises(marker) for word in ("-e", form.decode())]
    mounts = [f"{volume}:/v/{volume}:ro" for volume in volumes]
    search = ["--recursive", "--files-with-matches", "--text", "--fixed-strings", *patterns, "/v"]
    # grep ends with 1 if it found nothing, and with 2 if it could not read something.
    said = run_container("edgora-node", *search, statuses=(0, 1, 2), entrypoint="grep", user="0", volumes=mounts)
    # A running node deletes old files while grep walks its folder. Any other complaint is returned, and so fails.
    return [line for line in said.splitlines() if not re.fullmatch(r"grep: /v/.+/.+: No such file or directory", line)]
