"""Replaces a release's outdated node pods, so that the consortium keeps its quorum. Helm runs it after an upgrade.

    rollout.py NAMESPACE CREDENTIALS PATIENCE_S NAME=URL...

Kubernetes cannot do this: each node is a StatefulSet of its own, and disruption budgets do not limit rollouts. So the
sets are `OnDelete`, and this program deletes. It keeps no state, so a second run goes on where the first one ended.

It runs in the nodes' image of any release, and therefore uses the standard library alone.
"""

import json
import os
import signal
import ssl
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from http.client import HTTPException
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

POLL_S = 0.5
REQUEST_S = 10
MAX_REPLY_BYTES = 4 * 2**20
"""More than any object of Kubernetes, which etcd limits to 1.5 MiB."""
MAX_LAG_BLOCKS = 128
"""A validator that is further behind does not vote yet. Heights are told twice a second, so some lag is usual."""
NOT_VOTING = frozenset(("SYNCING", "NO_QUORUM", "OBSERVING", "FIRST_START", "CHECKING", "LOST_LOG", "ALARM"))
"""The values of `waiting` in /v1/status with which a node is no part of a quorum."""


@dataclass(frozen=True)
class Node:
    name: str
    uid: str = ""
    """Of its pod. Empty while it has none, or one that is ending."""
    outdated: bool = False
    started: bool = False
    """Whether its pod has passed the startup probe."""
    ready: bool = False
    state: str = "has no pod"
    paused: bool = False
    """Whether its pod only holds the volume, and so never becomes ready."""


class Cluster:
    """The API server and the nodes. Both are inside the cluster, so no proxy is used."""

    def __init__(self, namespace: str, credentials: Path, urls: Mapping[str, str]) -> None:
        host = os.environ["KUBERNETES_SERVICE_HOST"]
        self._api = f"https://{f'[{host}]' if ':' in host else host}:{os.environ['KUBERNETES_SERVICE_PORT']}"
        self._namespace, self._token, self._urls = namespace, credentials / "token", urls
        trust = ssl.create_default_context(cafile=credentials / "ca.crt")
        trust.verify_flags &= ~ssl.VERIFY_X509_STRICT  # the authorities of older clusters lack extensions
        self._opener = build_opener(ProxyHandler({}), HTTPSHandler(context=trust))

    def _read(self, url: str, **how: Any) -> Any:
        request = Request(url, **how)  # noqa: S310 - the chart and the kubelet give the URLs
        with self._opener.open(request, timeout=REQUEST_S) as reply:
            return json.loads(reply.read(MAX_REPLY_BYTES))

    def _call(self, method: str, group: str, path: str, body: object = None) -> Any:
        headers = {"Authorization": f"Bearer {self._token.read_text()}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        url = f"{self._api}/{group}/namespaces/{self._namespace}/{path}"
        return self._read(url, data=data, headers=headers, method=method)

    def nodes(self) -> list[Node]:
        return [self.node(name) for name in self._urls]

    def node(self, name: str) -> Node:
        owner = self._call("GET", "apis/apps/v1", f"statefulsets/{name}")
        if owner["status"].get("observedGeneration") != owner["metadata"]["generation"]:
            raise OSError(f"Kubernetes has not looked at the new {name} yet")
        try:
            pod = self._call("GET", "api/v1", f"pods/{name}-0")
        except HTTPError as error:
            if error.code != 404:
                raise
            return Node(name)
        if "deletionTimestamp" in pod["metadata"]:
            return Node(name, state="is ending")
        status = pod["status"]
        containers = status.get("containerStatuses", [])
        waits = [item["state"].get("waiting", {}) for item in (*status.get("initContainerStatuses", ()), *containers)]
        return Node(
            name,
            uid=pod["metadata"]["uid"],
            outdated=pod["metadata"]["labels"]["controller-revision-hash"] != owner["status"]["updateRevision"],
            started=any(item["name"] == "node" and item.get("started") for item in containers),
            ready=any(item["type"] == "Ready" and item["status"] == "True" for item in status.get("conditions", ())),
            state="is " + next((wait["reason"] for wait in waits if "reason" in wait), status["phase"]),
            paused="edgora/paused" in pod["metadata"].get("annotations", {}),
        )

    def status(self, node: Node) -> Any:
        """Return the node's /v1/status with its /v1/tolerance, or None if it does not answer."""
        if not node.started:
            return None
        url = self._urls[node.name]
        try:
            return {**self._read(f"{url}/v1/status"), "tolerance": self._read(f"{url}/v1/tolerance")}
        except (OSError, HTTPException, ValueError):
            return None

    def remove(self, node: Node) -> None:
        """A ready pod is evicted: the disruption budget then refuses if a drain has just taken another one."""
        pod, options = f"{node.name}-0", {"preconditions": {"uid": node.uid}}
        if node.ready:
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
            try:
                self._call("POST", "api/v1", f"pods/{pod}/eviction", {**eviction, "deleteOptions": options})
            except HTTPError as error:
                if error.code != 429:
                    raise
                raise OSError(f"the disruption budget keeps {node.name}: too few nodes are ready") from None
        else:
            self._call("DELETE", "api/v1", f"pods/{pod}", options)
        say(f"replacing {node.name}")


def why_needed(node: Node, statuses: Mapping[str, Any]) -> str:
    """Return why the quorum cannot spare this node now, or "". Its own links count, so members elsewhere do, too."""
    status = statuses[node.name]
    if status is None:
        return f"{node.name} does not answer /v1/status" if node.ready else ""
    connected = (voter for voter in status["voters"] if voter["connected"])
    voting = {v["index"] for v in connected if v["committed_height"] >= status["committed_height"] - MAX_LAG_BLOCKS}
    voting -= {other["server"] for other in statuses.values() if other and other["waiting"] in NOT_VOTING}
    tolerance = status["tolerance"]  # links do not show that a member elsewhere only observes
    voting &= {status["server"], *tolerance["voting"]} - set(tolerance["unconfirmed"])
    if status["server"] in voting and len(voting) > status["quorum"] and tolerance["spare"] < 1:
        return f"the quorum needs {node.name}: {tolerance['sentence']}"
    if status["server"] not in voting or len(voting) > status["quorum"]:
        return ""
    return f"the quorum of {status['quorum']} needs {node.name}: only servers {sorted(voting)} vote"


class Rollout:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._last: Node | None = None
        """The last running node that was replaced, as it was before, until it is back."""
        self.replaced = 0

    def step(self) -> str:
        """Replace what may be replaced now. Return what there is to wait for, or "" if all is done."""
        nodes = self._cluster.nodes()
        if broken := [node for node in nodes if node.outdated and not node.started]:
            for node in broken:  # they do not vote, and may need each other to become ready
                self._remove(node)
            return "pods that did not run start anew"
        if self._last is not None:
            now = next(node for node in nodes if node.name == self._last.name)
            if now.uid == self._last.uid or not now.started or (self._last.ready and not (now.ready or now.paused)):
                return f"{now.name} {now.state}, and is not ready"
            self._last = None
        if outdated := [node for node in nodes if node.outdated]:
            return self._replace_one(outdated, nodes)
        return "; ".join(f"{node.name} {node.state}" for node in nodes if not node.started)

    def _replace_one(self, outdated: Sequence[Node], nodes: Sequence[Node]) -> str:
        statuses = {node.name: self._cluster.status(node) for node in nodes}
        spare = [node for node in outdated if not why_needed(node, statuses)]
        if not spare:
            return why_needed(outdated[0], statuses)
        chosen = min(spare, key=lambda node: node.ready)
        self._remove(chosen)
        self._last = chosen
        return f"{chosen.name} is ending"

    def _remove(self, node: Node) -> None:
        self._cluster.remove(node)
        self.replaced += 1


def say(line: str) -> None:
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def _attempt(step: Callable[[], str]) -> str:
    try:
        return step()
    except (OSError, HTTPException) as error:  # the API server is away, or has refused for now
        return str(error)


def main(namespace: str, credentials: str, patience_s: str, *nodes: str) -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # a container's first process has no default handler
    rollout = Rollout(Cluster(namespace, Path(credentials), dict(node.split("=", 1) for node in nodes)))
    said, replaced, since = "", 0, time.monotonic()
    while waits_for := _attempt(rollout.step):
        if waits_for != said:
            said = waits_for
            say(f"waiting: {said}")
        if rollout.replaced != replaced:
            replaced, since = rollout.replaced, time.monotonic()
        if time.monotonic() - since > float(patience_s):
            sys.exit(
                f"gave up after {patience_s} s: {said}. The other nodes were left as they are. "
                "Correct the values and run `helm upgrade` again, or `helm rollback`."
            )
        time.sleep(POLL_S)
    say("every node runs the new revision")


if __name__ == "__main__":
    main(*sys.argv[1:])
