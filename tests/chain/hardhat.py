"""Hardhat's node, a second Ethereum client behind JSON-RPC, where `make test-slow` has installed it."""

import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx2

from edgora.adapters.net.loopback import free_port

FOLDER = Path(os.environ.get("EDGORA_HARDHAT", Path(__file__).parents[2] / "run" / "hardhat"))
HARDHAT = FOLDER / "node_modules/hardhat/dist/src/cli.js"
CONFIG = """export default {
  networks: {node: {type: "edr-simulated", hardfork: "amsterdam", transactionGasCap: false, loggingEnabled: false}},
};
"""
"""EIP-8037 frees the gas for new state from the cap on a transaction, and deploying needs that. Hardhat does not yet."""
QUESTION = {"jsonrpc": "2.0", "id": 1, "method": "eth_chainId", "params": []}


@contextmanager
def hardhat_node() -> Iterator[str]:
    """Its URL. Hardhat's Amsterdam is experimental, and has the dearer calldata and new accounts, not the dearer writes."""
    (FOLDER / "hardhat.config.js").write_text(CONFIG)
    (FOLDER / "package.json").write_text('{"type": "module", "private": true}\n')
    port = free_port()
    own_node = FOLDER / "node/bin/node"  # where the machine's is too old
    node = str(own_node) if own_node.exists() else "node"
    command = [node, str(HARDHAT), "node", "--hostname", "127.0.0.1", "--port", str(port)]
    environment = os.environ | {"HARDHAT_DISABLE_TELEMETRY": "true", "CI": "true"}
    log = FOLDER / f"{port}.log"
    with (
        log.open("w") as errors,
        subprocess.Popen(command, cwd=FOLDER, env=environment, stdout=subprocess.DEVNULL, stderr=errors) as process,
    ):
        url = f"http://127.0.0.1:{port}"
        try:
            while process.poll() is None:
                try:
                    httpx2.post(url, json=QUESTION, timeout=5, trust_env=False)
                except httpx2.HTTPError:
                    time.sleep(0.1)
                else:
                    break
            assert process.returncode is None, f"Hardhat's node has ended: {log.read_text()}"
            yield url
        finally:
            process.terminate()
            log.unlink()
