"""Founds a trial's consortium, once: it does the work of compose's services `genesis` and `deployer`.

    found_trial.py NAMESPACE CREDENTIALS RELEASE OPTIONS_OF_GENESIS...

The results are the Secrets and the ConfigMap that an operator would create by hand, and the nodes' pods wait for
them. They belong to the chain's Service, so `helm uninstall` removes them. This program may neither read nor replace
a Secret.
"""

import base64
import os
import shutil
import ssl
import subprocess
import sys
import tempfile
from pathlib import Path

import httpx2

REQUEST_S = 60


def api_server(namespace: str, credentials: Path) -> httpx2.Client:
    host, port = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
    trust = ssl.create_default_context(cafile=credentials / "ca.crt")
    trust.verify_flags &= ~ssl.VERIFY_X509_STRICT  # the authorities of older clusters lack extensions
    return httpx2.Client(
        base_url=httpx2.URL(scheme="https", host=host, port=port, path=f"/api/v1/namespaces/{namespace}/"),
        headers={"Authorization": f"Bearer {(credentials / 'token').read_text('ascii')}"},
        verify=trust,
        timeout=REQUEST_S,
        trust_env=False,  # no proxy knows that address
    )


def edgora(*words: str) -> None:
    if status := subprocess.call(["edgora", *words]):
        sys.exit(status)


def store(api: httpx2.Client, release: str, genesis: Path, homes: Path) -> None:
    """Create the objects. The ConfigMap comes last, and so marks the trial as founded."""
    chain = api.get(f"services/{release}-chain").raise_for_status().json()["metadata"]
    owner = {"apiVersion": "v1", "kind": "Service", "name": chain["name"], "uid": chain["uid"]}
    objects = [("secrets", f"{release}-{home.name}", "data", home) for home in sorted(homes.glob("node*"))]
    objects.append(("configmaps", f"{release}-trial-genesis", "binaryData", genesis))
    for query in ("?dryRun=All", ""):  # a refusal should leave nothing behind
        for kind, name, field, folder in objects:
            files = {file.name: base64.b64encode(file.read_bytes()).decode() for file in folder.iterdir()}
            reply = api.post(kind + query, json={"metadata": {"name": name, "ownerReferences": [owner]}, field: files})
            if not reply.is_success:
                sys.exit(
                    f"{kind}/{name} cannot be created: {reply.json()['message']}. "
                    f"Run `helm uninstall {release}`, remove the cause, and install again."
                )


def main(namespace: str, credentials: str, release: str, *options: str) -> None:
    with api_server(namespace, Path(credentials)) as api, tempfile.TemporaryDirectory() as folder:
        found = api.get(f"configmaps/{release}-trial-genesis")
        if found.status_code != 404:
            found.raise_for_status()
            sys.stdout.write("the trial keeps its consortium\n")
            return
        genesis, homes = Path(folder, "genesis"), Path(folder, "homes")
        places = f"--folder={genesis}", f"--homes={homes}"
        edgora("genesis", "--compose", *places, *options)
        edgora("deploy", *places, f"--rpc=http://{release}-chain:8545")
        shutil.copy(homes / "deployer/deployer.key", homes / "node0/faucet.key")  # it also fills the pool of rewards
        store(api, release, genesis, homes)


if __name__ == "__main__":
    main(*sys.argv[1:])
