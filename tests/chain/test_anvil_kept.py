"""A development chain that is killed while it writes its state goes on from there."""

import asyncio
import os
import signal
import subprocess
from pathlib import Path

import pytest

from edgora.adapters.chain import anvil_chain
from edgora.adapters.chain.anvil_chain import find_anvil, start_anvil
from edgora.adapters.chain.rpc_chain import RpcChain

pytestmark = pytest.mark.skipif(find_anvil() is None, reason="no anvil")

BULK = "0x" + "5b" * 900_000
"""Code that makes the state large, so that writing it takes long enough to be hit."""


MONEY = 0xA1B2C3D40000


def address(number: int) -> bytes:
    return number.to_bytes(20, "big")


async def changed(file: Path, since: int) -> int:
    """Wait until anvil opens the file to write. Returns when that was."""
    while not file.exists() or (now := file.stat().st_mtime_ns) == since:
        await asyncio.sleep(0)
    return now


@pytest.mark.parametrize("kills", [1, pytest.param(50, marks=pytest.mark.slow)])
async def test_a_chain_that_is_killed_while_it_writes_loses_nothing(tmp_path: Path, kills: int) -> None:
    state, new = tmp_path / "state.json", tmp_path / "state.json.new"
    for life in range(kills + 1):
        with await asyncio.to_thread(start_anvil, state=state) as anvil:
            chain = RpcChain(anvil.url, bytes(20))
            known = [await chain.balance(address(number)) for number in range(life)]
            assert known == [MONEY + number for number in range(life)]
            if life < kills:
                if life == 0:
                    await chain.rpc("anvil_setCode", "0x" + address(100).hex(), BULK)
                await chain.rpc("anvil_setBalance", "0x" + address(life).hex(), hex(MONEY + life))
                while not state.exists() or hex(MONEY + life) not in state.read_text():
                    await asyncio.sleep(0.1)
                await changed(new, new.stat().st_mtime_ns)
                os.kill(anvil.pid, signal.SIGKILL)
            await chain.close()
        if new.read_text().endswith("}"):  # the kill came too late
            os.truncate(new, new.stat().st_size // 2)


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
