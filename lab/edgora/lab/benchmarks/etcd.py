"""A local three-member etcd cluster, as a baseline. It uses Debian's package, with one data folder per member.

Puts go through etcd's JSON gateway, so etcd and the ledger face the same load generator and the same protocol.
"""

import asyncio
import base64
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path

import httpx2
import msgspec

from edgora.adapters.child_group import ServiceProcess, default_group
from edgora.adapters.net.loopback import free_port
from edgora.deploy.launch.nodes import process_cpu_ms
from edgora.lab.benchmarks.load_generator import ExpectedReply, encode_post
from edgora.lab.benchmarks.rates import WriteLoad
from edgora.outbound.clients import async_http_client
from edgora.wire.errors import Refused, Unavailable

_MEMBERS = 3
_START_TIMEOUT_S = 30.0


class EtcdCluster:
    """The member processes. A member can be killed and restarted with its data."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        """Closing `stack` stops the members. Raises Refused if etcd is not installed."""
        executable = shutil.which("etcd")
        if executable is None:
            raise Refused("etcd is not installed", field="against", fix="apt-get install etcd-server")
        self.urls = [f"http://127.0.0.1:{free_port()}" for _ in range(_MEMBERS)]
        peers = [f"http://127.0.0.1:{free_port()}" for _ in range(_MEMBERS)]
        cluster = ",".join(f"m{i}={peer}" for i, peer in enumerate(peers))
        self._commands = [
            [
                executable,
                f"--name=m{i}",
                f"--data-dir={folder / f'm{i}'}",
                f"--listen-client-urls={url}",
                f"--advertise-client-urls={url}",
                f"--listen-peer-urls={peer}",
                f"--initial-advertise-peer-urls={peer}",
                f"--initial-cluster={cluster}",
            ]
            for i, (url, peer) in enumerate(zip(self.urls, peers, strict=True))
        ]
        self._running: dict[int, ServiceProcess] = {}
        stack.callback(self._stop)

    def start(self, member: int) -> None:
        process = subprocess.Popen(
            self._commands[member],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            **default_group().popen_options,
        )
        self._running[member] = ServiceProcess(process, self.urls[member])

    async def kill(self, member: int) -> None:
        """Kill a member to simulate a crash."""
        process = self._running.pop(member)
        os.kill(process.pid, signal.SIGKILL)
        process.stop()

    async def leader(self) -> int:
        """Return the number of the leader. Raises Unavailable if there is no leader."""
        async with async_http_client(timeout=5) as http:
            for member, url in enumerate(self.urls):
                status = (await http.post(f"{url}/v3/maintenance/status", json={})).json()
                if status["leader"] == status["header"]["member_id"]:
                    return member
        raise Unavailable("etcd has no leader")

    def _stop(self) -> None:
        for process in self._running.values():
            process.stop()

    def cpu_ms(self) -> Mapping[str, float]:
        return {"etcd": sum(process_cpu_ms(process.pid) for process in self._running.values())}

    async def wait_healthy(self) -> None:
        """Wait until every member answers that it is healthy."""
        async with async_http_client(timeout=2) as http:

            async def is_healthy(url: str) -> bool:
                try:
                    return '"true"' in (await http.get(f"{url}/health")).text
                except httpx2.HTTPError:
                    return False

            try:
                async with asyncio.timeout(_START_TIMEOUT_S):
                    while not all([await is_healthy(url) for url in self.urls]):  # noqa: ASYNC110 - other processes
                        await asyncio.sleep(0.1)
            except TimeoutError:
                raise Unavailable(f"etcd is not up after {_START_TIMEOUT_S:.0f} s") from None


@asynccontextmanager
async def etcd_cluster() -> AsyncIterator[EtcdCluster]:
    """Start three members with empty data folders, and yield them once they are healthy."""
    with tempfile.TemporaryDirectory(prefix="edgora-bench-etcd-") as name, ExitStack() as stack:
        etcd = EtcdCluster(Path(name), stack)
        for member in range(_MEMBERS):
            etcd.start(member)
        await etcd.wait_healthy()
        yield etcd


class EtcdPuts(WriteLoad):
    """Writes to etcd. Each put has a new key, and key and value together are `octets` bytes long."""

    def __init__(self, etcd: EtcdCluster, connections: int, octets: int) -> None:
        self.label = "etcd: one put a POST"
        self.connections = connections
        self.urls = etcd.urls
        self.expected = ExpectedReply(b'"revision"', writes_per_post=1)
        self._etcd = etcd
        self._octets = octets
        self._last_key = 0

    def cpu_ms(self) -> Mapping[str, float]:
        return self._etcd.cpu_ms()

    def mark_answered(self, answered_counts: Sequence[int]) -> None:
        """Do nothing: every key is new, so later requests do not depend on earlier ones."""

    def build_requests(self, per_connection: int) -> Sequence[Sequence[bytes]]:
        def build_put() -> bytes:
            self._last_key += 1
            key = self._last_key.to_bytes(8, "big")
            fields = {"key": key, "value": bytes(self._octets - len(key))}
            body = msgspec.json.encode({name: base64.b64encode(data).decode() for name, data in fields.items()})
            return encode_post("/v3/kv/put", body, "application/json")

        return [[build_put() for _ in range(per_connection)] for _ in range(self.connections)]
