"""Finds, fetches and starts ganache, a development chain that runs on Node.js."""

import shutil
from collections.abc import Callable
from pathlib import Path

from edgora.adapters.chain.local_chain import LocalChain, fetch_package, package_roots, start_chain
from edgora.adapters.child_group import ChildGroup
from edgora.wire.chain.development import GANACHE_CHAIN_ID
from edgora.wire.errors import Unavailable

_PACKAGE = "ganache@7.9.2"
_FIX = f"install Node.js, and run `npm install --no-save {_PACKAGE}`"


def _find() -> Path | None:
    if on_path := shutil.which("ganache"):
        return Path(on_path)
    scripts = (root / "node_modules/.bin/ganache" for root in package_roots("ganache"))
    return next((script for script in scripts if script.exists()), None)


def ensure_ganache(report: Callable[[str], None] = lambda _: None) -> Path:
    """Return ganache's path, from PATH or npm's folders. If it is missing, npm fetches it into the user's cache."""
    problem = "" if _find() else fetch_package("ganache", _PACKAGE, report)
    if (script := _find()) is None:
        raise Unavailable(f"ganache was not found, and {problem}", field="chain.kind", fix=_FIX)
    return script


def start_ganache(
    *,
    chain_id: int = GANACHE_CHAIN_ID,
    port: int | None = None,
    block_time_s: int | None = None,
    state: Path | None = None,
    timeout_s: float = 120,
    group: ChildGroup | None = None,
    has_door: bool = False,
) -> LocalChain:
    """Start ganache and wait until it answers.

    It mines each transaction at once, or only every `block_time_s` if that is given. `state` is a folder that preserves
    the chain across restarts. The other keywords and the errors are those of `start_chain`.
    """
    options = [str(ensure_ganache()), "--logging.quiet", f"--chain.chainId={chain_id}"]
    if block_time_s is not None:
        options.append(f"--miner.blockTime={block_time_s}")
    if state is not None:
        # Only a new chain funds ganache's own accounts, so they must be the same at each start.
        options += [f"--database.dbPath={state.absolute()}", "--wallet.deterministic"]

    def command(host: str, own_port: int) -> list[str]:
        return [*options, f"--server.host={host}", f"--server.port={own_port}"]

    return start_chain("ganache", command, _FIX, port=port, timeout_s=timeout_s, group=group, has_door=has_door)
