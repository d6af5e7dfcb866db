"""The program of docs/money.md is executed as it stands."""

import asyncio
import re
import shutil
from importlib.resources import files
from pathlib import Path

import pytest

from chain.certify import certify, quorum_of
from chain.conftest import DEPLOYER, GENESIS
from chain.slow_chain import PAYER
from edgora.adapters.chain.chain_deploy import deploy_settlement, write_deployment
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.wire.chain.settlement import Line, Payload, Section, ServerRow, Voucher
from edgora.wire.encoding.eip712 import Domain

PAGE = Path(__file__).parents[2] / "docs/money.md"


async def test_a_program_with_only_the_abi_deposits_and_reads_settlements(
    anvil: RpcChain, anvil_url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    quorum = quorum_of(4, Domain.ledger(7, GENESIS))
    deployment = await deploy_settlement(anvil, DEPLOYER, quorum.addresses, 7, GENESIS, 1_000, 60, 10**18, 120)
    for key in quorum.keys[:2]:
        await anvil.rpc("anvil_setBalance", "0x" + key.address.hex(), hex(10**19))
        await anvil.register(key, key.address, bytes(32), 10**18)
    await anvil.deposit_for(PAYER, PAYER.address, 10**17)
    voucher = Voucher(10**17, 2**33)
    signature = PAYER.sign(voucher.digest(Domain.market(31337, anvil.market, GENESIS)))
    section = Section(signature, voucher.cap, voucher.valid_until, (Line(0, 1, 10**6, 50),))
    batch = certify(quorum, 31337, anvil.market, 1, Payload((ServerRow(0, 5, 6), ServerRow(1, 7, 8)), (section,)))
    await anvil.settle(DEPLOYER, *batch)
    spent = (await anvil.account(PAYER.address)).spent

    monkeypatch.chdir(tmp_path)
    write_deployment(tmp_path / "deployment.json", deployment)
    shutil.copy(str(files("edgora.contracts") / "artifacts/Settlement.json"), tmp_path)
    monkeypatch.setenv("ETH_RPC_URL", anvil_url)
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    monkeypatch.setenv("PRIVATE_KEY", DEPLOYER.secret.hex())
    monkeypatch.setenv("USER_ADDRESS", "0x" + PAYER.address.hex())
    (program,) = re.findall(r"^```python\n(.*?)^```$", PAGE.read_text(), re.DOTALL | re.MULTILINE)
    await asyncio.to_thread(exec, program, {})

    assert "edgora" not in program
    assert spent > 0
    assert capsys.readouterr().out.splitlines()[1:] == [
        f"deposit: {2 * 10**17 - spent} wei, spent: {spent} wei",
        f"batch 1 paid {spent} wei, task root 0x{batch.task_root.hex()}",
    ]
