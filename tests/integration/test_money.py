"""Money by the command line: a user's and an operator's, in and out again, to the last wei.

The chain's time is moved on at the end of a test. Tasks come before that.
"""

import asyncio
import time
from collections.abc import Callable, Iterator
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec
import pytest
from typer.testing import CliRunner, Result

from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.cli import app
from edgora.cli.use.payments import ContractSession
from edgora.client import Wallet
from edgora.client.keys.keystore import export_wallet
from edgora.crypto.sign import SigningKey
from edgora.deploy.setup.run_folder import NodeKeys, read_node_keys, rotate_sealing_key, write_home
from edgora.wire.chain.settlement import lock_key
from edgora.wire.encoding.codec import from_u96
from edgora.wire.market.transactions import OfferOpened
from support.platforms.embedded import Embedded, spin, wallet

ETHER = 10**18
Money = Callable[..., Any]


@pytest.fixture(scope="module")
def platform() -> Iterator[Embedded]:
    """One of its own: its chain's time is moved on, and its gas has a price."""
    with mock.patch("edgora.deploy.setup.chain.has_free_gas", return_value=False), Embedded() as running:
        yield running


@pytest.fixture
def keys(platform: Embedded, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Wallet:
    """A user with one ether and no deposit."""
    made = wallet()
    made.save(tmp_path / "home" / "ue.key")
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("ETH_RPC_URL", platform.cluster.chain.url or "")
    platform.give_ether(made.address, ETHER)
    return made


def run(platform: Embedded, *arguments: str) -> Result:
    nodes = [argument for url in platform.urls for argument in ("--node", url)]
    return CliRunner().invoke(app, [*arguments, *nodes], catch_exceptions=False)


def told(platform: Embedded, *arguments: str, code: int = 0) -> Any:
    result = run(platform, *arguments, "--json")
    assert result.exit_code == code, result.output
    return msgspec.json.decode(result.stdout)


def locks_of(platform: Embedded, address: bytes) -> list[OfferOpened]:
    """Every lock that this user ever opened on the chain."""
    latest = platform.run(platform.chain.latest())
    facts = [found.fact.fact for found in platform.run(platform.chain.events(0, latest.number))]
    return [fact for fact in facts if isinstance(fact, OfferOpened) and fact.ue == address]


def pass_time(platform: Embedded, seconds: int) -> None:
    async def move() -> None:
        chain = RpcChain(platform.cluster.chain.url or "", platform.genesis.market_address)
        await chain.rpc("evm_increaseTime", hex(seconds))
        await chain.rpc("evm_mine")
        await chain.close()

    platform.run(move())


def operator(platform: Embedded, arguments: str, home: Path, code: int = 0) -> Any:
    """What `edgora server` says for the server of this home."""
    verb, *more = arguments.split()
    result = CliRunner().invoke(app, ["server", verb, "--home", str(home), *more, "--json"], catch_exceptions=False)
    assert result.exit_code == code, result.output
    return msgspec.json.decode(result.stdout)


@pytest.mark.usefixtures("keys")
def test_an_operator_takes_what_the_server_has_earned(platform: Embedded, tmp_path: Path) -> None:
    with platform.client(platform.funded()) as ue:
        done = ue.compute(spin())
        ue.finish(done.task)
    setup, purse = platform.cluster.setup, SigningKey.derived("an operator's own wallet")
    home = tmp_path / "node"
    write_home(home, setup.nodes[done.executor], setup.endpoints[done.executor])
    shown = operator(platform, "earnings", home)
    earned = int(shown["earnings_wei"])
    assert int(shown["coins_wei"]) == platform.run(platform.chain.balance(setup.nodes[done.executor].signing.address))
    assert 0 < earned <= done.cost
    paid = operator(platform, f"withdraw --yes --to 0x{purse.address.hex()}", home)
    assert (paid["gained_wei"], paid["server"]) == ("0", done.executor)
    assert platform.run(platform.chain.balance(purse.address)) == earned
    assert "has no earnings now" in operator(platform, "withdraw --yes", home, code=2)["error"]["detail"]


def test_a_deposit_that_the_chain_lost_stops_nobody_else(platform: Embedded, keys: Wallet) -> None:
    other = platform.funded()
    chain = platform.chain
    snapshot = platform.run(chain.rpc("evm_snapshot"))
    made = told(platform, "wallet", "deposit", "0.25ether", "--yes")

    async def lose_it() -> None:
        if await chain.is_ganache():
            await chain.rpc("evm_revert", snapshot)
        else:
            await chain.rpc("anvil_rollback", (await chain.latest()).number - made["block"] + 1)
        while (await chain.latest()).number <= made["block"]:  # a local chain makes no empty blocks
            await chain.rpc("evm_mine")

    platform.run(lose_it())
    with platform.client(keys) as ue:
        while int(ue.account().balance):
            time.sleep(0.2)
    with platform.client(other) as ue:
        done = ue.compute(spin())
        assert ue.finish(done.task).state == "SETTLED"
    why = run(platform, "ledger", "why", "--timeout", "120").stdout.replace("\n", " ")
    assert f"lost deposits: 0.25 ether of 0x{keys.address.hex()}" in why


def test_who_comes_once_pays_by_a_lock_and_gets_the_rest_back(platform: Embedded, keys: Wallet) -> None:
    task = ("--kernel", "spin", "--arg", "rounds=20000", "--fuel-limit", "1000000")  # it uses 400,099
    done = told(platform, "submit", *task, "--no-verify", "--pay", "lock", "--settled", "--yes")
    assert done["state"] == "SETTLED"
    [opened] = [lock for lock in locks_of(platform, keys.address) if lock.offer.hex() == done["task"][2:]]
    cost = int(done["amount_wei"])
    assert 0 < cost < from_u96(opened.wei)

    async def refunded() -> int:
        while (await platform.chain.lock_of(lock_key(keys.address, opened.offer))).amount:
            await asyncio.sleep(0.2)
        return int(await platform.chain.balance(keys.address))

    gas = ETHER - cost - platform.run(refunded())
    assert 0 < gas < ETHER // 1000


def test_a_submission_that_dies_after_its_lock_goes_on_with_that_lock(
    platform: Embedded, keys: Wallet, monkeypatch: pytest.MonkeyPatch
) -> None:
    line = (
        "submit",
        "--kernel",
        "spin",
        "--arg",
        "rounds=20000",
        "--no-verify",
        "--pay",
        "lock",
        "--deadline",
        "600",
        "--yes",
    )
    transact = ContractSession.transact

    def die_once_it_is_mined(*arguments: Any, **options: Any) -> None:
        transact(*arguments, **options)
        raise RuntimeError("killed")

    with monkeypatch.context() as killed:
        killed.setattr(ContractSession, "transact", die_once_it_is_mined)
        with pytest.raises(RuntimeError, match="killed"):
            run(platform, *line)
    done = told(platform, *line)
    assert done["code"] == "OK"
    assert [lock.offer.hex() for lock in locks_of(platform, keys.address)] == [done["task"][2:]]


def test_deposits_and_locks_enter_unknown_code_only_by_its_hash(platform: Embedded, keys: Wallet) -> None:
    chain, address = platform.chain, f"0x{platform.genesis.market_address.hex()}"
    code = platform.run(chain.rpc("eth_getCode", address, "latest"))
    set_code = "evm_setAccountCode" if platform.run(chain.is_ganache()) else "anvil_setCode"
    platform.run(chain.rpc(set_code, address, code + "00"))  # it works as before
    try:
        accept = ("--accept-code", f"0x{platform.run(chain.code_hash(chain.market)).hex()}")
        deposit = ("wallet", "deposit", "5 gwei", "--yes")
        lock = ("submit", "--kernel", "spin", "--arg", "rounds=1", "--no-verify", "--pay", "lock")
        for command in (deposit, lock):
            assert accept[1] in told(platform, *command, code=2)["error"]["detail"]
        assert platform.run(chain.balance(keys.address)) == ETHER
        platform.funded()  # the faucet needs no acceptance
        told(platform, *lock, *accept)
        assert len(locks_of(platform, keys.address)) == 1
        accepted = run(platform, *deposit, *accept)
        assert accepted.exit_code == 0, accepted.output
        assert "an exit takes 2:00:00" in accepted.stderr
    finally:
        platform.run(chain.rpc(set_code, address, code))


def test_a_user_deposits_spends_and_takes_the_rest_out(platform: Embedded, keys: Wallet) -> None:
    paid = told(platform, "wallet", "deposit", "0.25ether", "--yes")
    assert int(paid["paid_wei"]) == int(paid["deposit_wei"]) == ETHER // 4
    with platform.client(keys) as ue:
        cost = ue.compute(spin()).cost
        ue.finish(next(iter(ue.journal.tasks())))
    standing = told(platform, "wallet", "balance")
    assert int(standing["deposit_wei"]) == ETHER // 4 - cost
    assert "no exit is under way" in told(platform, "wallet", "withdraw", "--yes", code=2)["error"]["detail"]

    left = told(platform, "wallet", "exit", "--yes")
    again = told(platform, "wallet", "exit", "--yes", code=2)["error"]
    early = told(platform, "wallet", "withdraw", "--yes", code=2)["error"]
    assert "under way already, until" in again["detail"]
    assert "the deposit is locked for another" in early["detail"]
    pass_time(platform, platform.genesis.market.exit_delay_s)
    got = told(platform, "wallet", "withdraw", "--yes")
    assert int(got["gained_wei"]) == ETHER // 4 - cost
    fees = sum(int(step["fee_wei"]) for step in (paid, left, got))
    assert fees > 0
    assert int(got["after_wei"]) == platform.run(platform.chain.balance(keys.address)) == ETHER - cost - fees
    assert {step["other_wei"] for step in (paid, left, got)} == {"0"}


def test_a_node_pays_for_who_has_no_coin(platform: Embedded, keys: Wallet) -> None:
    phone = wallet()
    told(platform, "wallet", "deposit", "0.1ether", "--yes", "--for", f"0x{phone.address.hex()}")
    with platform.client(phone) as ue:
        ue.leave()
        pass_time(platform, platform.genesis.market.exit_delay_s)
        assert ue.withdraw().deposit == "0"
    assert platform.run(platform.chain.balance(phone.address)) == ETHER // 10


def test_a_server_registers_and_takes_its_stake_when_it_leaves(
    platform: Embedded, keys: Wallet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its owner's key is no file on the server, but one under a passphrase."""
    home, node, plain = tmp_path / "node", NodeKeys.generate(), tmp_path / "home" / "ue.key"
    write_home(home, node, platform.cluster.setup.endpoints[0])
    owner = tmp_path / "owner.json"
    keyfile = import_module("eth_keyfile.keyfile")  # half a second: not for every process that only collects this test
    weak = partial(keyfile.create_keyfile_json, iterations=1_024)  # each opening of a strong one takes a second
    monkeypatch.setattr(keyfile, "create_keyfile_json", weak)
    export_wallet(keys, owner, "correct horse")
    (tmp_path / "password").write_text("correct horse\n")
    (tmp_path / "password").chmod(0o600)
    monkeypatch.setenv("EDGORA_PASSWORD_FILE", str(tmp_path / "password"))
    assert "is not registered" in operator(platform, "earnings", home, code=2)["error"]["detail"]
    short = operator(platform, "register --yes", home, code=2)["error"]
    assert (short["field"], short["fix"][:7]) == ("balance", "send it")
    platform.give_ether(node.signing.address, 5 * ETHER)

    made = operator(platform, f"register --yes --owner 0x{keys.address.hex()}", home)
    stake = int(made["paid_wei"])
    assert stake == platform.genesis.min_stake_gwei * 10**9
    assert "already" in operator(platform, "register --yes", home, code=2)["error"]["detail"]
    assert operator(platform, "unbond --yes", home, code=2)["error"]["fix"] == "give the owner's key file: --key"
    assert "already" in operator(platform, f"meta --yes --key {plain}", home, code=2)["error"]["detail"]
    rotate_sealing_key(home)
    assert operator(platform, "meta --yes", home, code=2)["error"]["fix"] == "give the owner's key file: --key"
    named = operator(platform, f"meta --yes --key {plain}", home)
    view = platform.run(platform.chain.server(made["server"]))
    assert view.meta_hash.hex() == named["meta_hash"][2:]
    assert view.meta_hash == read_node_keys(home).metadata(platform.cluster.setup.endpoints[0]).hash
    for early, fix in (
        ("stake", "run `edgora server unbond`"),
        ("unbond", None),
        ("unbond", "run `edgora server stake` then"),
    ):
        said = operator(platform, f"{early} --yes --key {plain}", home, code=2 if fix else 0)
        assert fix is None or said["error"]["fix"] == fix
    assert "is locked for another" in operator(platform, f"stake --yes --key {plain}", home, code=2)["error"]["detail"]
    pass_time(platform, platform.genesis.unbond_delay_s)
    assert int(operator(platform, f"stake --yes --key {owner}", home)["gained_wei"]) == stake
