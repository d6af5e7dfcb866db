"""Hardhat's node, a second Ethereum client behind JSON-RPC, where `make test-chains` has installed it."""

import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx2

from edgora.adapters.net.loopback import free_port

FOLDER = Path(os.environ.get("EDGORA_HARDHAT", Path(__file__).parents[2] / "run" / "hardhat"))
HARDHAT = FOLDER / "node_modules/hardhat/internal/cli/bootstrap.js"
CONFIG = 'module.exports = {solidity: "0.8.37", networks: {hardhat: {hardfork: "cancun", loggingEnabled: false}}};\n'
QUESTION = {"jsonrpc": "2.0", "id": 1, "method": "eth_chainId", "params": []}


@contextmanager
def hardhat_node() -> Iterator[str | None]:
    """Its URL; None where it is not installed."""
    if not HARDHAT.exists():
        yield None
        return
    (FOLDER / "hardhat.config.js").write_text(CONFIG)
    port = free_port()
    command = ["node", str(HARDHAT), "node", "--hostname", "127.0.0.1", "--port", str(port)]
    environment = os.environ | {"HARDHAT_DISABLE_TELEMETRY_PROMPT": "true"}
    silent = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with subprocess.Popen(command, cwd=FOLDER, env=environment, **silent) as process:
        url = f"http://127.0.0.1:{port}"
        try:
            while process.poll() is None:
                try:
                    httpx2.post(url, json=QUESTION, timeout=5, trust_env=False)
                except httpx2.HTTPError:
                    time.sleep(0.1)
                else:
                    break
            assert process.returncode is None, "Hardhat's node has ended"
            yield url
        finally:
            process.terminate()
