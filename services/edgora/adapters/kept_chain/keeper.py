"""The keeper runs anvil so that its chain survives a kill and stays small: `python -m … STATE ANVIL ARGUMENTS…`.

anvil alone rewrites its state in place at an interval, refuses to start from half a file, and never forgets a block.
The keeper saves the state whenever it has changed, and restarts anvil without the old blocks after
EDGORA_CHAIN_KEPT_BLOCKS new ones.

Nodes take a block for saved once it has stood for two seconds. So anvil never runs unkept: if a save fails, or the
keeper is killed, anvil ends too.

The chain's image has no libraries, so this needs only Python's own.
"""

import argparse
import gzip
import http.client
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from edgora.adapters.child_group import default_group
from edgora.adapters.kept_chain.anvil_state import prepare_state, write_state

_POLL_S = 0.25
_POLLS_PER_ROOT = 4
"""Calls such as `anvil_setBalance` make no block. The state's root shows them, but anvil computes it anew each time."""
_ANSWER_S = 60
_DUMP_TRIES = 3


class _KeepError(Exception):
    """Why the chain cannot be kept."""


class _Rpc:
    """anvil's JSON-RPC, at the address in its command line."""

    def __init__(self, command: Sequence[str]) -> None:
        parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
        parser.add_argument("--host", default="")
        parser.add_argument("--port", "-p", type=int, default=8545)
        given, _ = parser.parse_known_args(command)
        self.address = ("127.0.0.1" if given.host in {"", "0.0.0.0"} else given.host), given.port

    def call(self, method: str, *params: object) -> Any:
        request = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        try:
            with closing(http.client.HTTPConnection(*self.address, timeout=_ANSWER_S)) as connection:
                connection.request("POST", "/", request, {"Content-Type": "application/json"})
                answer = json.load(connection.getresponse())
        except (OSError, http.client.HTTPException, ValueError) as error:
            raise _KeepError(f"anvil does not answer {method}: {error}") from error
        if "result" not in answer:
            raise _KeepError(f"anvil refuses {method}: {answer.get('error')}")
        return answer["result"]

    def answers(self) -> bool:
        with suppress(_KeepError):
            return self.height() >= 0
        return False

    def height(self) -> int:
        return int(self.call("eth_blockNumber"), 16)

    def root(self) -> object:
        """Return the top of the state's trie, or None if a block that is being mined gets in the way."""
        with suppress(_KeepError):
            return self.call("eth_getProof", "0x" + "00" * 20, [], "latest")["accountProof"][:1]
        return None

    def state(self) -> bytes:
        """Return the whole state. anvil reads blocks and accounts apart, so a block that comes meanwhile may be half in it."""
        for _ in range(_DUMP_TRIES):
            height, dump = self.height(), self.call("anvil_dumpState")
            if self.height() == height:
                break
        return gzip.decompress(bytes.fromhex(dump[2:]))


class _Keeper:
    """Runs one anvil after the other on a state file, until `stop`."""

    def __init__(self, state: Path, command: Sequence[str], kept_blocks: int) -> None:
        self._state, self._command, self._kept_blocks = state, command, kept_blocks
        self._rpc = _Rpc(command)
        self._is_stopping = False

    def stop(self, *_: object) -> None:
        self._is_stopping = True

    def run(self) -> None:
        if self._rpc.answers():  # its state would replace ours
            raise _KeepError(f"another chain has port {self._rpc.address[1]}")
        while not self._is_stopping:
            try:
                height = prepare_state(self._state, self._kept_blocks)
            except ValueError as error:
                raise _KeepError(f"the file is damaged ({error}); restore it, or begin a new platform") from error
            if height is None:
                sys.stderr.write(f"{self._state} has an unknown layout, so the chain forgets no blocks\n")
            loading = ["--load-state", str(self._state)] if self._state.exists() else []
            command = [*self._command, "--prune-history", "64", *loading]
            # In a group of its own, anvil outlives Ctrl-C until its last state is saved.
            with subprocess.Popen(command, stdout=subprocess.DEVNULL, **default_group().popen_options) as anvil:
                try:
                    self._keep(anvil, sys.maxsize if height is None else height + self._kept_blocks)
                finally:
                    anvil.kill()

    def _keep(self, anvil: "subprocess.Popen[bytes]", last_height: int) -> None:
        """Save each change, until the chain has that height or we are stopped."""
        rpc = self._rpc
        while not rpc.answers():
            if anvil.poll() is not None:
                raise _KeepError(f"anvil ended with {anvil.returncode}")
            time.sleep(0.02)
        polls = 0
        saved: tuple[int, object] = (-1, None)
        while not self._is_stopping and (height := rpc.height()) < last_height:
            if (height != saved[0] or polls % _POLLS_PER_ROOT == 0) and (seen := (height, rpc.root())) != saved:
                write_state(self._state, rpc.state())
                saved = seen
            time.sleep(_POLL_S)
            polls += 1
        rpc.call("evm_setIntervalMining", 0)  # ends all mining: a later block would have its receipts, and be lost
        last_state = rpc.state()
        anvil.kill()  # before the flush, so that it accepts few transactions that it will not mine
        write_state(self._state, last_state)


def main(state: str, *command: str) -> None:
    """Keep the chain until SIGTERM or Ctrl-C. Exit with the reason if that fails."""
    kept = os.environ.get("EDGORA_CHAIN_KEPT_BLOCKS") or "256"
    if not kept.isdecimal() or not int(kept):
        sys.exit(f"EDGORA_CHAIN_KEPT_BLOCKS is {kept!r}: give a number of blocks, such as 256")
    if (block_s := os.environ.get("EDGORA_CHAIN_BLOCK_S")) and "--block-time" not in command:
        command += ("--block-time", block_s, "--mixed-mining")
    keeper = _Keeper(Path(state), command, int(kept))
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, keeper.stop)
    try:
        keeper.run()
    except (_KeepError, OSError) as error:
        sys.exit(f"the chain has stopped, because it cannot be kept in {state}: {error}")


if __name__ == "__main__":
    main(*sys.argv[1:])
