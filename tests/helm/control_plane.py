"""etcd, an API server and a controller manager on loopback, with credentials and a kubeconfig of their own."""

import json
import os
import secrets
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx2
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from edgora.adapters.child_group import default_group
from edgora.adapters.net.loopback import free_port
from support.platforms.waiting import until

PROGRAMS = Path(__file__).parents[2] / "run/kubernetes/bin"
HELM = os.environ.get("EDGORA_HELM", str(PROGRAMS / "helm"))
CONTROLLERS = "statefulset,job,disruption,garbagecollector,serviceaccount,root-ca-cert-publisher"


@dataclass(frozen=True)
class ControlPlane:
    folder: Path
    port: int
    http: httpx2.Client

    def call(self, method: str, path: str, body: object = None) -> Any:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        content = None if body is None else json.dumps(body)
        return (
            self.http.request(method, path, content=content, headers={"Content-Type": kind}).raise_for_status().json()
        )

    @property
    def environment(self) -> dict[str, str]:
        """With it, a client knows this cluster and no other."""
        tools = f"{Path(HELM).parent}:{PROGRAMS}:{os.defpath}"
        return {"KUBECONFIG": str(self.folder / "kubeconfig"), "HOME": str(self.folder), "PATH": tools}


@contextmanager
def control_plane(folder: Path) -> Iterator[ControlPlane]:
    port, etcd, peers = free_port(), f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
    token, authority, key = secrets.token_hex(), folder / "apiserver.crt", folder / "accounts.key"
    (folder / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    key.write_bytes(
        ec.generate_private_key(ec.SECP256R1()).private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
        )
    )
    url = f"https://127.0.0.1:{port}"
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "test",
        "clusters": [{"name": "test", "cluster": {"server": url, "certificate-authority": str(authority)}}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
    }
    (folder / "kubeconfig").write_text(json.dumps(config))
    (folder / "kubeconfig").chmod(0o600)
    with ExitStack() as stack:
        running: dict[str, subprocess.Popen[bytes]] = {}

        def start(name: str, *arguments: str) -> None:
            log = stack.enter_context((folder / f"{name}.log").open("w"))
            command = [PROGRAMS / name, *arguments]
            options = default_group().popen_options
            running[name] = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log, env={}, **options))
            stack.callback(running[name].kill)

        def is_ready() -> bool:
            for name, process in running.items():
                assert process.poll() is None, (folder / f"{name}.log").read_text()[-2000:]
            with suppress(OSError, httpx2.HTTPError), connect() as client:
                return client.get("/readyz").is_success
            return False

        def connect() -> httpx2.Client:
            trust, headers = ssl.create_default_context(cafile=authority), {"Authorization": f"Bearer {token}"}
            return httpx2.Client(base_url=url, verify=trust, headers=headers, trust_env=False, timeout=60)

        stack.callback(shutil.rmtree, folder / "etcd", ignore_errors=True)  # it preallocates 128 MB
        start(
            "etcd",
            f"--data-dir={folder}/etcd",
            f"--listen-client-urls={etcd}",
            f"--advertise-client-urls={etcd}",
            f"--listen-peer-urls={peers}",
            f"--initial-advertise-peer-urls={peers}",
            f"--initial-cluster=default={peers}",
        )
        start(
            "kube-apiserver",
            f"--etcd-servers={etcd}",
            "--watch-cache=false",  # it needs a newer etcd than conda-forge's
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",  # the others refuse a loopback address
            f"--secure-port={port}",
            f"--cert-dir={folder}",
            f"--token-auth-file={folder}/tokens.csv",
            "--authorization-mode=RBAC",
            f"--service-account-issuer={url}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-cluster-ip-range=10.96.0.0/16",
        )
        until(is_ready)
        start(
            "kube-controller-manager",
            f"--kubeconfig={folder}/kubeconfig",
            f"--controllers={CONTROLLERS}",
            f"--root-ca-file={authority}",
            "--leader-elect=false",
            "--secure-port=0",
        )
        yield ControlPlane(folder, port, stack.enter_context(connect()))
