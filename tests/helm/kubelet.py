"""Plays the kubelet of one namespace. It runs a Job's program for real, and acts out the nodes.

A node's pod behaves as its image is called: `missing` cannot be pulled, `crashes` never starts, and any other one runs.
A running node votes a moment after its start, and is ready while a quorum votes and its chain's URL is not `wrong`.
"""

import base64
import json
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import httpx2

from edgora.wire import rest
from helm.control_plane import ControlPlane

MEMBERS, QUORUM = 4, 3
CATCH_UP_ROUNDS = 4
"""For how many of the kubelet's rounds a node that has just started is still syncing."""
HEIGHT = 1_000


@dataclass
class Running:
    uid: str
    image: str
    chain: str
    rounds: int = 0


@dataclass
class Kubelet:
    plane: ControlPlane
    namespace: str
    folder: Path
    nodes: dict[int, Running] = field(default_factory=dict)
    elsewhere: set[int] = field(default_factory=set)
    """The members that vote from other clusters."""
    observers: set[int] = field(default_factory=set)
    fewest_voting: int = MEMBERS
    """The fewest nodes that have voted at once, since a test last set this."""
    said: str = ""
    """What the last Job printed."""
    status_port: int = 0
    _jobs: dict[str, subprocess.Popen[str]] = field(default_factory=dict)
    _told: dict[str, object] = field(default_factory=dict)

    def path(self, tail: str, group: str = "api/v1") -> str:
        return f"/{group}/namespaces/{self.namespace}/{tail}"

    def caught_up(self) -> set[int]:
        return {index for index, node in self.nodes.copy().items() if node.rounds >= CATCH_UP_ROUNDS} | self.elsewhere

    def voting(self) -> set[int]:
        return self.caught_up() - self.observers

    def images(self) -> list[str]:
        return sorted(node.image for node in self.nodes.copy().values())

    def status(self, index: int) -> dict[str, Any]:
        """Return the part of /v1/status that says who votes."""
        connected, caught_up = self.nodes.keys() | self.elsewhere, self.caught_up()
        voters = [
            rest.Voter(
                index=i,
                address="0x" + "00" * 20,
                connected=i in connected,
                last_heard_ms=0,
                committed_height=HEIGHT * (i in caught_up),
                view=0,
                voted=False,
            )
            for i in range(MEMBERS)
        ]
        waiting = "SYNCING" if index not in caught_up else "NO_QUORUM" if len(connected) < QUORUM else "IDLE"
        return {
            "server": index,
            "waiting": "LOST_LOG" if index in self.observers else waiting,
            "quorum": QUORUM,
            "committed_height": voters[index].committed_height,
            "voters": [asdict(voter) for voter in voters],
        }

    def round(self) -> None:
        pods = self.plane.call("GET", self.path("pods"))["items"]
        alive = {pod["metadata"]["uid"] for pod in pods if "deletionTimestamp" not in pod["metadata"]}
        self.nodes = {index: node for index, node in self.nodes.items() if node.uid in alive}
        self.fewest_voting = min(self.fewest_voting, len(self.voting()))
        for uid in self._jobs.keys() - alive:
            self._jobs[uid].terminate()
            self._jobs.pop(uid).communicate()
        for pod in pods:
            if pod["metadata"]["uid"] in alive:
                with suppress(httpx2.HTTPStatusError):  # it was deleted meanwhile, or its volume is not there yet
                    self._sync(pod)

    def _sync(self, pod: dict[str, Any]) -> None:
        container, uid = pod["spec"]["containers"][0], pod["metadata"]["uid"]
        if container["image"] == "missing":
            self._report(pod, "Pending", {"waiting": {"reason": "ImagePullBackOff"}})
        elif container["name"] != "node":
            self._sync_job(pod)
        elif container["image"] == "crashes":
            self._report(pod, "Running", {"waiting": {"reason": "CrashLoopBackOff"}})
        else:
            index = int(pod["metadata"]["labels"]["edgora/server"])
            if index not in self.nodes:
                self.nodes[index] = Running(uid, container["image"], self._chain_of(container))
            node = self.nodes[index]
            node.rounds += 1
            ready = self.status(index)["waiting"] not in {"SYNCING", "NO_QUORUM"} and "wrong" not in node.chain
            self._report(pod, "Running", {"running": {}}, ready=ready)

    def _chain_of(self, container: dict[str, Any]) -> str:
        for variable in container.get("env", ()):
            if variable["name"] == "ETH_RPC_URL":
                source = variable["valueFrom"]["secretKeyRef"]
                data = self.plane.call("GET", self.path(f"secrets/{source['name']}"))["data"]
                return base64.b64decode(data[source["key"]]).decode()
        return next(word.removeprefix("--rpc=") for word in container["args"] if word.startswith("--rpc="))

    def _sync_job(self, pod: dict[str, Any]) -> None:
        uid = pod["metadata"]["uid"]
        if pod["status"]["phase"] in {"Succeeded", "Failed"}:
            return
        if uid not in self._jobs:
            self._jobs[uid] = self._start_job(pod["spec"])
        job = self._jobs[uid]
        if job.poll() is None:
            self._report(pod, "Running", {"running": {}})
        else:
            self.said = self._jobs.pop(uid).communicate()[0]
            self._report(pod, "Failed" if job.returncode else "Succeeded", {"terminated": {"exitCode": job.returncode}})

    def _start_job(self, spec: dict[str, Any]) -> subprocess.Popen[str]:
        """Mount its volume in our folder, resolve the nodes' names to our server, and run it as its own account."""
        [container], [volume] = spec["containers"], spec["volumes"]
        for source in volume["projected"]["sources"]:
            if "configMap" in source:
                files = self.plane.call("GET", self.path(f"configmaps/{source['configMap']['name']}"))["data"]
            else:
                token = self.plane.call("POST", self.path(f"serviceaccounts/{spec['serviceAccountName']}/token"), {})
                files = {source["serviceAccountToken"]["path"]: token["status"]["token"]}
            for name, text in files.items():
                (self.folder / name).write_text(text)
        mount = container["volumeMounts"][0]["mountPath"]
        program, *words = (
            word.replace(mount, str(self.folder), 1).replace("http://", f"http://127.0.0.1:{self.status_port}/")
            for word in (*container["command"], *container["args"])
        )
        assert program == "python"
        cluster = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(self.plane.port)}
        return subprocess.Popen(
            [sys.executable, "-S", *words], env=cluster, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def _report(self, pod: dict[str, Any], phase: str, state: dict[str, Any], *, ready: bool = False) -> None:
        container, uid = pod["spec"]["containers"][0], pod["metadata"]["uid"]
        own = {"name": container["name"], "image": container["image"], "imageID": "", "restartCount": 0}
        status = {
            "phase": phase,
            "conditions": [{"type": "Ready", "status": str(ready)}],
            "containerStatuses": [own | {"state": state, "started": "running" in state, "ready": ready}],
        }
        if self._told.get(uid) != status:
            patch = {"metadata": {"uid": uid}, "status": status}
            self.plane.call("PATCH", self.path(f"pods/{pod['metadata']['name']}/status"), patch)
            self._told[uid] = status

    def end_jobs(self) -> None:
        for job in self._jobs.values():
            job.kill()
            job.communicate()


@contextmanager
def running_kubelet(plane: ControlPlane, namespace: str, folder: Path) -> Iterator[Kubelet]:
    kubelet, stop = Kubelet(plane, namespace, folder), threading.Event()

    class Nodes(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            number, route = self.path.removeprefix("/edgora-node").split(":8000/v1/")
            index, voting = int(number), [i for i in range(MEMBERS) if i not in kubelet.observers]
            self.send_response(503 if index not in kubelet.nodes else 200)
            self.end_headers()
            tolerance = {"voting": voting, "unconfirmed": [], "spare": len(voting) - QUORUM, "sentence": ""}
            body = kubelet.status(index) if route == "status" else tolerance
            self.wfile.write(json.dumps(body).encode())

        def log_message(self, *_: object) -> None:
            pass

    def keep_syncing() -> None:
        while not stop.wait(0.25):
            kubelet.round()

    with ThreadingHTTPServer(("127.0.0.1", 0), Nodes) as server:
        kubelet.status_port = server.server_port
        threads = [threading.Thread(target=work) for work in (server.serve_forever, keep_syncing)]
        for thread in threads:
            thread.start()
        try:
            yield kubelet
        finally:
            stop.set()
            server.shutdown()
            for thread in threads:
                thread.join()
            kubelet.end_jobs()
