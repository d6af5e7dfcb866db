"""A development chain survives a kill, writes nothing while it is idle, and keeps only its newest blocks."""

import asyncio
import json
import time
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from edgora.adapters.chain.anvil_chain import find_anvil, start_anvil
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.net.loopback import free_port
from edgora.wire.errors import EdgoraError, Unavailable
from support.platforms.waiting import eventually
from support.plugins.sizes import sized

pytestmark = pytest.mark.skipif(find_anvil() is None, reason="no anvil")

BULK = "0x" + "5b" * 900_000
"""Code that makes the state large, so that writing it takes long enough to be hit."""


MONEY = 0xA1B2C3D40000


def address(number: int) -> bytes:
    return number.to_bytes(20, "big")


async def saved(state: Path, text: str) -> None:
    while not state.exists() or text not in state.read_text():
        await asyncio.sleep(0.1)


def kill_with_children(pid: int) -> None:
    for process in (keeper := psutil.Process(pid), *keeper.children()):
        with suppress(psutil.NoSuchProcess):
            process.kill()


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
                await chain.rpc("evm_mine")
                await asyncio.sleep(0.2 + life / 500)  # about when that is saved
                kill_with_children(anvil.pid)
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
        for money in (MONEY, MONEY + 1):  # the first may be part of the save at the start, and then be saved again
            await chain.rpc("anvil_setBalance", "0x" + address(1).hex(), hex(money))
            await saved(state, hex(money))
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
async def test_a_busy_chain_forgets_its_old_blocks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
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
    with await asyncio.to_thread(start_anvil, state=state) as anvil:
        chain = RpcChain(anvil.url, bytes(20))

        async def has_logs_in(numbers):
            with suppress(EdgoraError):  # anvil is starting again
                logs = await chain.rpc("eth_getLogs", {"fromBlock": "0x0"})
                return [int(log["blockNumber"], 16) for log in logs] == numbers

        assert await has_logs_in([1, 3, 4, 5])
        await emit_a_log(chain)
        await emit_a_log(chain)
        await chain.rpc("eth_sendTransaction", {"from": (await chain.rpc("eth_accounts"))[0], "data": "0x60006000a0"})
        await eventually(lambda: has_logs_in([1, 106, 107, 108]))
        held = {int(block["header"]["number"], 16) for block in json.loads(state.read_text())["blocks"]}
        assert held == {0, 1, *range(108 - 79, 109)}
        assert (await chain.block(1), await chain.balance(address(1))) == (first, MONEY)
        await chain.close()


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


async def test_a_chain_that_cannot_be_saved_stops_and_says_why(tmp_path: Path) -> None:
    state = tmp_path / "disk/state.json"
    state.parent.mkdir()
    with await asyncio.to_thread(start_anvil, state=state) as anvil:
        chain = RpcChain(anvil.url, bytes(20))
        await saved(state, "accounts")
        state.parent.rename(tmp_path / "gone")
        with suppress(EdgoraError):  # it may have stopped already
            await chain.rpc("evm_mine", tries=1)
        assert await eventually(anvil.exit_status) == 1
        assert "state.json: [Errno 2]" in anvil.last_words()
        with pytest.raises(Unavailable):
            await chain.rpc("eth_chainId", tries=1)
        await chain.close()


def test_a_damaged_state_is_left_alone(tmp_path: Path) -> None:
    (state := tmp_path / "state.json").write_text('{"block":')
    with pytest.raises(Unavailable, match=r"state\.json: the file is damaged"):
        start_anvil(state=state)
    assert state.read_text() == '{"block":'


@pytest.mark.slow
@pytest.mark.parametrize("is_cut_off", [False, True])
async def test_a_chain_that_anvil_itself_has_stored_opens(tmp_path: Path, is_cut_off: bool) -> None:
    """Volumes and run folders of releases up to 0.6.0 have its last state beside the file."""
    state, dump, port = tmp_path / "state.json", tmp_path / "state.json.new", free_port()
    (await asyncio.to_thread(start_anvil, state=state)).stop()
    options = f"--port={port}", f"--load-state={state}", f"--dump-state={dump}", "--state-interval=1"
    alone = await asyncio.create_subprocess_exec(find_anvil(), *options, "--prune-history=64", "--silent")
    chain = RpcChain(f"http://127.0.0.1:{port}", bytes(20))
    await eventually(dump.exists)
    await chain.rpc("anvil_setBalance", "0x" + address(1).hex(), hex(MONEY))
    await chain.close()
    alone.terminate()
    await alone.wait()
    if is_cut_off:
        dump.write_bytes(dump.read_bytes()[:-1])
    with await asyncio.to_thread(start_anvil, state=state) as anvil:
        chain = RpcChain(anvil.url, bytes(20))
        assert await chain.balance(address(1)) == (0 if is_cut_off else MONEY)
        await chain.close()
