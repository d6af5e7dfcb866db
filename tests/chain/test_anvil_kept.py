"""A development chain survives a kill, writes nothing while it is idle, and keeps only its newest blocks."""

import asyncio
import json
import os
import signal
import subprocess
import time
from pathlib import Path

import pytest

from edgora.adapters.chain import anvil_chain
from edgora.adapters.chain.anvil_chain import find_anvil, start_anvil
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.wire.errors import EdgoraError
from sizes import sized

pytestmark = pytest.mark.skipif(find_anvil() is None, reason="no anvil")

BULK = "0x" + "5b" * 900_000
"""Code that makes the state large, so that writing it takes long enough to be hit."""


MONEY = 0xA1B2C3D40000


def address(number: int) -> bytes:
    return number.to_bytes(20, "big")


async def saved(state: Path, text: str) -> None:
    while not state.exists() or text not in state.read_text():
        await asyncio.sleep(0.1)


async def emit_a_log(chain: RpcChain) -> None:
    [sender, *_] = await chain.rpc("eth_accounts")
    sent = await chain.rpc("eth_sendTransaction", {"from": sender, "data": "0x60006000a0"})
    while await chain.rpc("eth_getTransactionReceipt", sent) is None:
        await asyncio.sleep(0.01)


@pytest.mark.parametrize("kills", [1, pytest.param(sized(2, 50), marks=[pytest.mark.slow, pytest.mark.timeout(600)])])
async def test_a_chain_that_is_killed_while_it_writes_loses_nothing(tmp_path: Path, kills: int) -> None:
    state = tmp_path / "state.json"
    for life in range(kills + 1):
        with await asyncio.to_thread(start_anvil, state=state) as anvil:
            chain = RpcChain(anvil.url, bytes(20))
            known = [await chain.balance(address(number)) for number in range(life)]
            assert known == [MONEY + number for number in range(life)]
            if life < kills:
                if life == 0:
                    await chain.rpc("anvil_setCode", "0x" + address(100).hex(), BULK)
                await chain.rpc("anvil_setBalance", "0x" + address(life).hex(), hex(MONEY + life))
                await saved(state, hex(MONEY + life))
                await chain.rpc("anvil_setBalance", "0x" + address(101).hex(), hex(life))
                await asyncio.sleep(0.5 + life / 500)  # about when that is saved
                os.kill(anvil.pid, signal.SIGKILL)
            await chain.close()


@pytest.mark.slow
async def test_an_idle_chain_writes_nothing_and_its_time_goes_on(tmp_path: Path) -> None:
    state, long_ago = tmp_path / "state.json", 1_700_000_000
    with await asyncio.to_thread(start_anvil, state=state, timestamp_s=long_ago) as anvil:
        chain = RpcChain(anvil.url, bytes(20))
        await emit_a_log(chain)
        await chain.close()
    with await asyncio.to_thread(start_anvil, state=state) as anvil:
        chain = RpcChain(anvil.url, bytes(20))
        files, began_s = {file: file.stat().st_mtime_ns for file in tmp_path.iterdir()}, int(time.time())
        while await chain.time_s() < began_s + 3:
            await asyncio.sleep(0.2)
        assert (await chain.latest()).number == 1
        assert {file: file.stat().st_mtime_ns for file in tmp_path.iterdir()} == files
        for _ in range(3):
            await chain.rpc("evm_increaseTime", 600)
            await emit_a_log(chain)
            await chain.latest()
        assert chain.block_ms == 0, "servers take turns by it"
        await chain.close()


@pytest.mark.slow
async def test_a_busy_chain_ends_and_comes_back_without_its_old_blocks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It begins with many empty blocks, as the chain of an earlier release does."""
    monkeypatch.setenv("EDGORA_CHAIN_KEPT_BLOCKS", "3")
    state = tmp_path / "state.json"
    with await asyncio.to_thread(start_anvil, arguments=("--dump-state", str(state))) as anvil:
        chain = RpcChain(anvil.url, bytes(20))
        await chain.rpc("anvil_setBalance", "0x" + address(1).hex(), hex(MONEY))
        for _ in range(5):
            await emit_a_log(chain)
        await chain.rpc("anvil_mine", 100)
        first = await chain.block(1)
        await chain.close()
    for with_logs in ([1, 3, 4, 5], [1, 106, 107, 108]):
        with await asyncio.to_thread(start_anvil, state=state) as anvil:
            chain = RpcChain(anvil.url, bytes(20))
            newest = (await chain.latest()).number
            logs = await chain.rpc("eth_getLogs", {"fromBlock": "0x0", "toBlock": hex(newest)})
            assert [int(log["blockNumber"], 16) for log in logs] == with_logs
            held = sorted(int(block["header"]["number"], 16) for block in json.loads(state.read_text())["blocks"])
            assert held == sorted({0, *with_logs, *range(newest - 79, newest + 1)})
            assert (await chain.block(1), await chain.balance(address(1))) == (first, MONEY)
            await emit_a_log(chain)
            await emit_a_log(chain)
            await chain.rpc(
                "eth_sendTransaction", {"from": (await chain.rpc("eth_accounts"))[0], "data": "0x60006000a0"}
            )
            await chain.close()
            while anvil.exit_status() is None:
                await asyncio.sleep(0.1)
            assert anvil.exit_status() == 0


async def test_a_chain_is_still_saved_after_a_call_has_reverted_with_zero_bytes(tmp_path: Path) -> None:
    state = tmp_path / "state.json"
    with await asyncio.to_thread(start_anvil, state=state) as anvil:
        chain = RpcChain(anvil.url, bytes(20))
        for method in ("eth_call", "eth_estimateGas"):
            with pytest.raises(EdgoraError, match="revert"):
                await chain.rpc(method, {"data": "0x60246000fd"})
        for money in (MONEY, MONEY + 1):  # a save from before the revert could cover the first
            await chain.rpc("anvil_setBalance", "0x" + address(1).hex(), hex(money))
            await saved(state, hex(money))
        await chain.close()


async def test_a_chain_that_is_stopped_has_its_last_state_in_the_file(tmp_path: Path) -> None:
    state = tmp_path / "state.json"
    with await asyncio.to_thread(start_anvil, state=state) as anvil:
        chain = RpcChain(anvil.url, bytes(20))
        await chain.rpc("anvil_setBalance", "0x" + address(1).hex(), hex(MONEY))
        await chain.close()
    assert hex(MONEY) in state.read_text()


@pytest.mark.parametrize("whole", ['{"a":{"b":"0x1"},"c":null}', '{\n  "a": {},\n  "b": [{}]\n}\n'])
def test_any_whole_document_is_a_state_and_no_half_one(tmp_path: Path, whole: str) -> None:
    """Versions of anvil end their files differently. `true` stands for an anvil that ends at once."""
    state, new = tmp_path / "state.json", tmp_path / "state.json.new"
    keep = Path(anvil_chain.__file__).parent.with_name("keep_anvil.sh")
    for length in (0, 1, whole.index("}") + 1, len(whole.rstrip()) - 1, len(whole)):
        assert not state.exists()
        new.write_text(whole[:length])
        with subprocess.Popen(["/bin/sh", keep, state, "true"], stdout=subprocess.PIPE) as ending:
            assert ending.wait() == 0
            assert ending.stdout is not None
            ending.stdout.read()  # its end is that of whatever copies the state
    assert state.read_text() == whole
