"""Machines join `edgora up` by the commands of docs/selling.md, sell, are paid, and leave with their stakes."""

import json
import os
import re
import shlex
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from typer.testing import CliRunner

from e2e.local_platform import EDGORA, platform
from edgora import Client, Program
from edgora.adapters.net.loopback import free_port
from edgora.cli import app
from edgora.client import Wallet
from edgora.crypto.sign import SigningKey
from support.platforms import web
from support.platforms.embedded import binary
from support.platforms.waiting import until

pytestmark = pytest.mark.timeout(600)

PAGE = (Path(__file__).parents[2] / "docs/selling.md").read_text()
(JOIN,), (UNBOND, WITHDRAW, STAKE), (APPROVE, REMOVE) = (
    [shlex.split(line, comments=True)[1:] for line in block.partition("```")[0].splitlines()]
    for block in PAGE.split("<!-- executed by tests/e2e/test_sellers.py -->\n```sh\n")[1:]
)
OWNER = SigningKey.derived("the sellers' owner")
THREE_MB = binary("""
(module
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 64)
  (data (i32.const 0) "\\40\\00\\00\\00\\c0\\c6\\2d\\00")
  (func (export "_start") (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 16)))))
""")


class Machine:
    """A folder with the wallet's key, in which an operator types commands."""

    def __init__(self, folder, node, chain, ask):
        folder.mkdir()
        (folder / "wallet.key").touch(0o600)
        (folder / "wallet.key").write_text(OWNER.secret.hex())
        self.log, self.node, self.process = folder / "log", node, None
        self.join = [node if word.startswith("http") else word for word in JOIN]
        own = {"ETH_RPC_URL": chain, "EDGORA_HOME": str(folder), "EDGORA_ADVERT__ASK": ask}
        self.where = {"cwd": folder, "env": os.environ | own, "text": True}

    def run(self, *words, answer="y\n"):
        return subprocess.run([*EDGORA, *words], input=answer, capture_output=True, check=False, **self.where)

    def start(self, *more):
        with self.log.open("w") as log:
            command = [*EDGORA, *self.join, "--yes", *more]
            self.process = subprocess.Popen(command, stdout=log, stderr=log, **self.where)

    def wait_for_number(self):
        number, self.url = until(lambda: re.search(r"node (\d+): (\S+)\n", self.said())).groups()
        self.number = int(number)

    def said(self):
        assert self.process.poll() is None, self.log.read_text()
        return self.log.read_text()

    def is_live(self):
        assert self.process.poll() is None, self.log.read_text()
        return web.get(f"{self.node}/v1/servers/{self.number}").json().get("live")

    def stop(self):
        if self.process is not None:
            self.process.terminate()
            self.process.wait()
            self.process = None


def test_sellers_join_sell_and_leave(tmp_path, monkeypatch):
    monkeypatch.setenv("EDGORA_RUNTIMES", "none")
    with ExitStack() as stack:
        options = "--no-allocators", "--set", "consortium.sellers=approved"
        _, urls = stack.enter_context(platform(tmp_path / "run", tmp_path / "log", *options))
        chain = f"http://127.0.0.1:{json.loads((tmp_path / 'run/scenario.json').read_text())['ports']['chain']}"

        def rpc(method, *params):
            call = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
            return web.post(chain, json=call).json()["result"]

        def vote(command, who):
            for validator in range(3):
                words = {"home": str(tmp_path / f"run/node{validator}"), "WALLET": who, "NUMBER": who}
                voted = CliRunner().invoke(app, [words.get(word, word) for word in command])
                assert voted.exit_code == 0, voted.output

        def wallet_wei():
            return int(rpc("eth_getBalance", f"0x{OWNER.address.hex()}", "latest"), 16)

        rpc("anvil_setBalance", f"0x{OWNER.address.hex()}", hex(10**18))
        cheap, hidden = Machine(tmp_path / "a", urls[1], chain, "0.002"), Machine(tmp_path / "b", urls[2], chain, "0.5")
        declined = cheap.run(*cheap.join, answer="n\n")
        assert (declined.returncode, wallet_wei()) == (1, 10**18), declined.stderr
        assert "no tasks until a quorum approves" in declined.stderr
        assert "private address" not in declined.stderr
        # It declines, so this address is never published or dialled.
        natted = Machine(tmp_path / "c", urls[1], chain, "0.5")
        where = "--url", "http://192.168.1.50:8100", "--listen", f"127.0.0.1:{free_port()}"
        warned = natted.run(*natted.join, *where, answer="n\n")
        assert (warned.returncode, wallet_wei()) == (1, 10**18), warned.stderr
        assert "http://192.168.1.50:8100 is a private address" in " ".join(warned.stderr.split())
        # As if an earlier attempt had paid the seller's key, and fees had risen before it registered.
        stake = json.loads((tmp_path / "run/genesis.json").read_text())["min_stake_gwei"] * 10**9
        signer = SigningKey(bytes.fromhex((tmp_path / "a/seller/signer.key").read_text()))
        rpc("anvil_setBalance", f"0x{signer.address.hex()}", hex(stake + 1))
        rpc("anvil_setBalance", f"0x{OWNER.address.hex()}", hex(10**18 - stake))

        # Both pay from one wallet at the same time. At the second one's URL, another node answers.
        own_port = f"127.0.0.1:{free_port()}"
        for machine, more in (cheap, ()), (hidden, ("--url", urls[0], "--listen", own_port)):
            stack.callback(machine.stop)
            machine.start(*more)
        cheap.wait_for_number()
        hidden.wait_for_number()
        until(lambda: "has not approved it" in cheap.said())
        assert not cheap.is_live()
        vote(APPROVE, f"0x{OWNER.address.hex()}")
        until(cheap.is_live)
        until(lambda: f"do not reach this server at {urls[0]}" in hidden.said())
        assert not hidden.is_live()
        hidden.stop()
        hidden.start("--url", f"http://{own_port}")
        hidden.wait_for_number()
        until(hidden.is_live)
        assert {cheap.number, hidden.number} == {4, 5}

        # The first task of an idle platform goes from one seller to the other, which alone takes its price.
        wallet = Wallet.generate()
        with Client(urls, wallet) as edge:
            edge.fund(10**16)
        with Client([hidden.url, *urls], wallet, verify=False, servers="any") as edge:
            result = edge.run(Program(THREE_MB, source=hidden.number, price="0.003", output_bytes=4 * 10**6))
            assert (result.stdout, tuple(result.servers)) == (bytes(3_000_000), (cheap.number,))
            assert edge.finish(result.ticket.task).state == "SETTLED"

        vote(REMOVE, str(cheap.number))
        until(lambda: "a quorum has removed it" in cheap.said())
        until(lambda: not cheap.is_live())
        assert hidden.is_live()
        for url in cheap.url, urls[0]:
            doctor = cheap.run("doctor", "--node", url, "--slots", "0", "--json")
            assert "a quorum has removed it" in doctor.stdout
        assert cheap.run(*UNBOND).returncode == 0
        until(lambda: not web.get(f"{urls[0]}/v1/servers/{cheap.number}").json()["bonded"])
        cheap.stop()
        earnings = cheap.run(*WITHDRAW, "--json", "--yes")
        assert int(json.loads(earnings.stdout)["gained_wei"]) > 0
        before = wallet_wei()
        rpc("evm_increaseTime", 4 * 3_600)
        rpc("evm_mine")
        back = json.loads(cheap.run(*STAKE, "--json", "--yes").stdout)
        assert wallet_wei() == before + stake - int(back["fee_wei"])
        assert wallet_wei() == pytest.approx(10**18 - stake, rel=0.01), "the other seller has staked once"
