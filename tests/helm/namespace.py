"""A new namespace of a real cluster, with a shell in which the manual's commands reach only that namespace."""

import json
import os
import secrets
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
CONTEXT = os.environ.get("TEST_KUBE_CONTEXT", "")
_PRELUDE = """
kubectl() { command kubectl --context "$HELM_KUBECONTEXT" --namespace "$HELM_NAMESPACE" "$@"; }
helm() {
  case $1 in install | template) set -- "$@" --values values.json ${TEST_HELM_VALUES:+--values "$TEST_HELM_VALUES"} ;; esac
  command helm "$@"
}
"""


class Namespace:
    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        self.name, self.folder, self._cleanup = f"edgora-test-{secrets.token_hex(4)}", folder, cleanup
        self.environment = os.environ | {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "HELM_KUBECONTEXT": CONTEXT,
            "HELM_NAMESPACE": self.name,
            "EDGORA_HOME": str(folder / "home"),
        }

    def _start(self, commands: str, **streams: Any) -> subprocess.Popen[str]:
        """What the commands leave in the background ends with the namespace."""
        words = ["bash", "-eo", "pipefail", "-c", _PRELUDE + commands]
        shell = subprocess.Popen(words, cwd=self.folder, env=self.environment, text=True, process_group=0, **streams)
        self._cleanup.enter_context(shell)
        self._cleanup.callback(_end_group, shell.pid)
        return shell

    def run(self, commands: str) -> str:
        with tempfile.TemporaryFile("a+") as output:  # a pipe would stay open while a port is forwarded
            status = self._start(commands, stdout=output).wait()
            output.seek(0)
            printed = output.read()
        assert status == 0, f"{commands}\n{printed}"
        return printed

    def get(self, what: str) -> Any:
        return json.loads(self.run(f"kubectl get {what} --output json"))

    def forward(self, service: str, port: int) -> str:
        """Return a local URL of the Service."""
        shell = self._start(
            f"kubectl port-forward service/{service} :{port} | (head -1; cat >/dev/null)", stdout=subprocess.PIPE
        )
        return "http://" + shell.stdout.readline().split()[2]  # Forwarding from 127.0.0.1:PORT -> ...


def _end_group(group: int) -> None:
    with suppress(ProcessLookupError):
        os.killpg(group, signal.SIGTERM)


@contextmanager
def new_namespace(folder: Path, values: dict[str, Any]) -> Iterator[Namespace]:
    """It has restricted Pod Security and a quota. `values` are added to each `helm install`."""
    (folder / "deploy").symlink_to(ROOT / "deploy")
    (folder / "values.json").write_text(json.dumps(values))
    with ExitStack() as cleanup:
        space = Namespace(folder, cleanup)
        space.run(f"kubectl create namespace {space.name}")
        try:
            space.run(f"kubectl label namespace {space.name} pod-security.kubernetes.io/enforce=restricted")
            space.run("kubectl create quota all --hard requests.cpu=16,requests.memory=64Gi,limits.memory=128Gi")
            yield space
        finally:
            space.run(f"kubectl get pods >&2; kubectl delete namespace {space.name}")
