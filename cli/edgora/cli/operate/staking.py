"""Registers a seller on the contract, with a stake from its owner's wallet.

The contract takes a registration only from the server's own key. So the wallet first sends that key what it needs.
Each step looks at the chain before it pays, and a command that was interrupted can be repeated.
"""

import contextlib
import math
import tomllib
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import typer

from edgora.adapters.chain.json_rpc import NonceLost
from edgora.adapters.chain.payments import Payer
from edgora.cli.output import print_wrapped, progress
from edgora.cli.use.payments import ContractSession, open_contract, read_key
from edgora.cli.waiting import retry_until_available
from edgora.crypto.sign import SigningKey
from edgora.deploy.setup.chain import server_id_of
from edgora.deploy.setup.joining import save_endorsement, saved_endorsement
from edgora.deploy.setup.run_folder import read_endpoint, read_node_keys
from edgora.reading.user_files import read_text
from edgora.wire.chain.coins import format_ether
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Refused, Unavailable

_AMPLE_GAS = 2_000_000
"""Enough to register under the dearest rules, while offering twice the price of gas."""


def ensure_registered(
    home: Path,
    genesis: Genesis,
    key_file: Path | None,
    rpc: str,
    check_entry: Callable[[], Coroutine[Any, Any, None]],
    *,
    yes: bool,
    approved_wallets: Sequence[str] | None = None,
    accept_code: str | None = None,
    block_hint: int = 0,
) -> int:
    """Return the number of the server in `home`. Register it first if the contract does not know it, and `check_entry` passes.

    The wallet of `key_file` also signs the server's key. `approved_wallets` is None in an open consortium.
    """
    keys = read_node_keys(home)
    signer, meta_hash = keys.signing, bytes(keys.metadata(read_endpoint(home)).hash)
    try:
        with open_contract(rpc, genesis, signer, accept_code, block_hint) as contract:
            chain = contract.chain
            contract.run(chain.wait_for_pending(signer.address))
            if contract.run(chain.server_of(signer.address)) is None:
                contract.check_code(genesis)  # before the wallet sends the stake to the seller's key
                warn_if_endless(contract)
                owner = signer if key_file is None else read_key(key_file)
                contract.run(retry_until_available(check_entry))
                if key_file is not None:
                    save_endorsement(home, genesis, signer.address, owner)
                if approved_wallets is not None and f"0x{owner.address.hex()}" not in approved_wallets:
                    whom = "its number" + (f", or the wallet 0x{owner.address.hex()}" if key_file else "")
                    print_wrapped(progress, f"this seller gets no tasks until a quorum approves {whom}")
                _register(contract, genesis, home, signer, owner, meta_hash, yes=yes)
            elif key_file is not None and not saved_endorsement(home):  # an earlier release has registered it
                try:
                    save_endorsement(home, genesis, signer.address, read_key(key_file))
                except Refused as error:  # such a seller could always start without its wallet
                    print_wrapped(progress, f"no wallet has signed this seller's key: {error.detail}")
            number = contract.run(retry_until_available(partial(_number_of, contract, signer)))
            if key_file is not None:
                _announce_changes(contract, number, key_file, meta_hash)
            return number
    except Unavailable:
        if not (home / "consensus.toml").exists():
            raise
        # A seller that has run may owe inputs to auditors, so it must start even while the chain is away.
        return int(tomllib.loads(read_text(home / "consensus.toml", "home"))["index"])


def warn_if_endless(contract: ContractSession) -> None:
    """Tell somebody who is about to stake what an earlier release's contract can do to a stake."""
    if contract.run(contract.chain.ending()) is None:
        print_wrapped(
            progress,
            "warning: this contract is of release 0.7.0 or earlier. It cannot end, so the last four validators never get "
            "their stakes back, and a lying quorum can fine nearly all of any stake at once",
        )


async def _number_of(contract: ContractSession, signer: SigningKey) -> int:
    if (number := await contract.chain.server_of(signer.address)) is None:
        raise Unavailable("the chain's provider does not show the registration yet")
    return number


def _register(
    contract: ContractSession,
    genesis: Genesis,
    home: Path,
    signer: SigningKey,
    owner: SigningKey,
    meta_hash: bytes,
    *,
    yes: bool,
) -> None:
    chain, stake = contract.chain, genesis.min_stake_gwei * 10**9
    terms = f"the consortium 0x{genesis.id.hex()} asks for a stake of {format_ether(stake)}"
    print_wrapped(progress, f"{terms}, in the contract 0x{genesis.market_address.hex()}")
    if owner.address == signer.address:
        contract.run(retry_until_available(partial(server_id_of, chain, genesis, signer.address), math.inf))
    elif lacking := contract.run(_lacking_wei(contract, home, signer, owner, meta_hash, stake)):
        print_wrapped(progress, f"with gas, the seller's key needs {format_ether(lacking)} of 0x{owner.address.hex()}")
        if not yes and not typer.confirm("pay and register?", err=True):
            raise typer.Exit(1)
        with progress.status("waiting for the block"):
            contract.run(_transfer(contract, owner, signer.address, lacking))
        yes = True
    contract.transact("register with a stake", "register", owner.address, meta_hash, wei=stake, yes=yes)


async def _transfer(contract: ContractSession, owner: SigningKey, to: bytes, wei: int) -> None:
    """Sellers that start together race for their wallet's nonces. One that has provably lost tries the next."""
    while True:
        with contextlib.suppress(NonceLost):
            await contract.chain.transfer(owner, to, wei)
            return


async def _lacking_wei(
    contract: ContractSession, home: Path, signer: SigningKey, owner: SigningKey, meta_hash: bytes, stake: int
) -> int:
    """Return what the seller's key lacks for its stake and gas. Raises Refused if the wallet cannot pay it."""
    chain = contract.chain
    if (taken := await chain.server_of(owner.address)) is not None:
        detail = f"0x{owner.address.hex()} is the key of server {taken}, whose node sends its own transactions"
        raise Refused(detail, field="key", fix="give the key file of a wallet")
    await chain.wait_for_pending(owner.address)
    balance = await chain.balance(signer.address)
    if balance > stake:
        try:
            await Payer(chain, signer, home).prepare_bill("register", owner.address, meta_hash, wei=stake)
        except Refused:  # fees have risen since an earlier attempt
            if (lacking := stake + _AMPLE_GAS * await chain.gas_price() - balance) <= 0:
                raise
            return lacking
        return 0
    # A key without ether gets no estimate, so this is the price of the same call from the wallet.
    bill = await Payer(chain, owner, home).prepare_bill("register", owner.address, meta_hash, wei=stake)
    return stake + bill.max_fee - balance


def _announce_changes(contract: ContractSession, number: int, key_file: Path, meta_hash: bytes) -> None:
    """Tell the contract of new URLs or a new sealing key, which only the owner may do."""
    record = contract.run(contract.chain.server(number))
    if record is None or record.meta_hash == meta_hash or record.owner == record.signer:
        return
    owner = read_key(key_file)
    if owner.address != record.owner:
        detail = f"server {number} belongs to 0x{record.owner.hex()}, the key is that of 0x{owner.address.hex()}"
        raise Refused(detail, field="key", fix="give the owner's key file")
    contract.run(contract.chain.set_meta(owner, number, meta_hash))
    print_wrapped(progress, f"the contract names the new URLs or keys of server {number}")
