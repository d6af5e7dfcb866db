"""`edgora wallet`: move a user's money from an ordinary wallet into a deposit and back.

Strings such as "depositFor" name the contract's functions, and `RuleRefused.rule` names the error that a call reverted
with. Taking a deposit back has two steps: `exit` requests it, and `withdraw` pays it out after a delay.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import typer

from edgora.cli.local_defaults import IfNeeded, announced
from edgora.cli.observe.top_model import format_duration
from edgora.cli.options import LOCAL_RPC_URL, GenesisId, KeyFile, NodeUrls, RpcUrl, nodes_or_local
from edgora.cli.output import CommandResult, build_table, cli_command, progress
from edgora.cli.use.payments import ContractSession, YesFlag, format_time, open_contract, read_passphrase
from edgora.cli.use.ue_client import open_client, open_wallet
from edgora.client import Client
from edgora.client.tools import Pins, edgora_home, export_wallet, import_wallet, other_region_address, unhex
from edgora.wire import rest
from edgora.wire.chain.coins import format_ether, parse_address, parse_wei
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Conflict, Refused, RuleRefused, Unavailable

__all__ = ["app_commands"]

wallet_app = typer.Typer(help="Deposit money, check your balance, and withdraw.", no_args_is_help=True)

_MIN_DEPOSIT_WAIT_S = 120
"""How long `deposit` waits for the servers to see the money, in addition to twice the chain's confirmation time."""
_RESUME_HINT = "run the same command again to go on waiting: nothing is paid twice"

_ByNode = Annotated[
    bool, typer.Option("--by-node", help="Only sign; a node sends the transaction and pays the gas. Needs no --rpc.")
]


@contextmanager
def _open_client_and_contract(
    node: list[str] | None, key: Path | None, genesis_id: str | None, rpc: str
) -> Iterator[tuple[Client, ContractSession]]:
    with open_client(node, key, genesis_id) as client:
        genesis = _genesis_of(client)
        with open_contract(rpc, genesis, client.wallet.signing) as contract:
            yield client, contract


@contextmanager
def _open_contract_for_exit(
    node: list[str] | None, key: Path | None, genesis_id: str | None, rpc: str
) -> Iterator[tuple[bytes, Genesis, ContractSession]]:
    """Yield the user's address, the consortium's genesis document, and a session with its contract.

    If no node answers, use the genesis document that was saved for the first node, unless `genesis_id` names
    another one.
    """
    try:
        with open_client(node, key, genesis_id) as client:
            genesis = _genesis_of(client)
            wallet = client.wallet
    except Unavailable:
        saved_genesis = Pins().genesis_of(nodes_or_local(node)[0])
        if saved_genesis is None or (genesis_id and unhex(genesis_id) != saved_genesis.id):
            raise
        genesis = saved_genesis
        wallet, _ = open_wallet(key)
        progress.print("no node answers, and none is needed: the contract is known")
    with open_contract(rpc, genesis, wallet.signing) as contract:
        yield wallet.address, genesis, contract


def _fetch_genesis(url: str, key: Path | None) -> Genesis:
    """Fetch the genesis document from the node at `url`."""
    with open_client([url], key, genesis_id=None) as client:
        return _genesis_of(client)


def _genesis_of(client: Client) -> Genesis:
    trust = client.trust
    return trust.genesis


@wallet_app.command("address")
@cli_command()
def wallet_address(key: KeyFile = None) -> CommandResult:
    """Print your address, to which other wallets can send coins."""
    wallet, _ = open_wallet(key)
    return CommandResult({"address": f"0x{wallet.address.hex()}"}, f"0x{wallet.address.hex()}")


@wallet_app.command("deposit")
@cli_command(needs_extra="chain")
def wallet_deposit(
    amount: Annotated[str, typer.Argument(help="Amount with a unit, such as 0.01 ETH or 5 gwei.")],
    to: Annotated[
        str | None, typer.Option("--for", help="Address to deposit for, such as a phone's. Default: your own.")
    ] = None,
    rpc: RpcUrl = LOCAL_RPC_URL,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    yes: YesFlag = False,
) -> CommandResult:
    """Move coins from your address into a deposit, which pays for tasks.

    Waits until the servers have seen the deposit.
    """
    wei = parse_wei(amount, "amount")
    with _open_client_and_contract(node, key, genesis_id, rpc) as (client, contract):
        ue = client.wallet.address if to is None else parse_address(to, "for")
        # `remember`: if this command is interrupted, its next run finds this payment and does not pay again.
        payment = contract.transact(f"deposit for 0x{ue.hex()}", "depositFor", ue, wei=wei, yes=yes, remember=True)
        account = contract.run(contract.chain.account(ue))
        lag_s = client.get("/v1/info", rest.Info).chain_lag_s
        progress.print(f"it counts once its block is deep enough: on this chain after {format_duration(1000 * lag_s)}")
        total_deposits = account.balance + account.spent
        timeout_s = _MIN_DEPOSIT_WAIT_S + 2 * lag_s
        try:
            with progress.status("waiting until the servers know of it"):
                client.attested(total_deposits, ue, patience_ms=1000 * timeout_s)
        except KeyboardInterrupt:
            progress.print(f"the deposit is made; {_RESUME_HINT}")
            raise
        except Unavailable as error:
            error.fix = _RESUME_HINT
            raise
        contract.forget(payment)  # from now on, the same command makes a new deposit
        summary = f"the deposit of 0x{ue.hex()} is {format_ether(account.balance)}"
        return contract.payment_result(payment, summary, deposit_wei=str(account.balance))


@wallet_app.command("balance")
@cli_command(needs_extra="chain")
def wallet_balance(
    rpc: RpcUrl = LOCAL_RPC_URL, node: NodeUrls = None, key: KeyFile = None, genesis_id: GenesisId = None
) -> CommandResult:
    """Show your coins, your deposit, and how much of the deposit is free."""
    with _open_client_and_contract(node, key, genesis_id, rpc) as (client, contract):
        address = client.wallet.address
        coins = contract.run(contract.chain.balance(address))
        account = contract.run(contract.chain.account(address))
        ledger_account = client.account()
    reserved = int(ledger_account.reserved)
    unpaid = int(ledger_account.spent) - account.spent  # spent on the ledger, but not yet settled on the chain
    amounts = {"coins": coins, "deposit": account.balance, "unpaid": unpaid, "reserved": reserved}
    amounts["free"] = max(0, account.balance - unpaid - reserved)
    labels = ("coins of the address", "deposit", "of that, for tasks that are done", "for tasks under way", "free")
    rows = [(name, format_ether(wei)) for name, wei in zip(labels, amounts.values(), strict=True)]
    document = {f"{name}_wei": str(wei) for name, wei in amounts.items()}
    exit_status = (
        f"an exit is under way: withdraw it from {format_time(account.exit_at_s)} on"
        if account.exit_at_s
        else "no exit"
    )
    return CommandResult(
        {"address": f"0x{address.hex()}", **document, "exit_at_s": account.exit_at_s or None},
        build_table(f"money of 0x{address.hex()}", "what | amount", rows),
        exit_status,
    )


@wallet_app.command("exit")
@cli_command(needs_extra="chain")
def wallet_exit(
    rpc: RpcUrl = IfNeeded(LOCAL_RPC_URL),
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    into: Annotated[
        str | None,
        typer.Option(
            "--into", metavar="URL", help="Move the deposit to this node's region, which must share the same contract."
        ),
    ] = None,
    by_node: _ByNode = False,
    yes: YesFlag = False,
) -> CommandResult:
    """Start withdrawing your whole deposit.

    Servers stop accepting tasks that the deposit would pay for. The deposit stays locked for a delay, during which
    finished tasks are paid. After the delay, run `edgora wallet withdraw`.
    """
    # A region is a consortium that shares its contract with others. Its genesis document identifies it.
    region = None if into is None else _fetch_genesis(into, key)
    if by_node:
        with open_client(node, key, genesis_id) as client:
            reply = client.leave(region=region)
            return CommandResult(reply, f"run `edgora wallet withdraw` from {format_time(reply.exit_at_s or 0)} on")
    with _open_contract_for_exit(node, key, genesis_id, announced(rpc)) as (address, genesis, contract):
        call = ("requestExit",) if region is None else ("requestMove", other_region_address(genesis, region))
        account = contract.run(contract.chain.account(address))
        if not account.balance and not account.exit_at_s:
            raise Refused(f"0x{address.hex()} has no deposit", field="deposit")
        try:
            payment = contract.transact(f"exit with {format_ether(account.balance)}", *call, yes=yes)
        except RuleRefused as refused:
            if refused.rule != "TaskMarketExiting":
                raise
            raise Conflict(
                f"an exit is under way already, until {format_time(account.exit_at_s)}",
                field="exit",
                fix="run `edgora wallet withdraw` then",
            ) from None
        exit_at_s = contract.run(contract.chain.account(address)).exit_at_s
        return contract.payment_result(
            payment, f"run `edgora wallet withdraw` from {format_time(exit_at_s)} on", exit_at_s=exit_at_s
        )


@wallet_app.command("withdraw")
@cli_command(needs_extra="chain")
def wallet_withdraw(
    rpc: RpcUrl = IfNeeded(LOCAL_RPC_URL),
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    by_node: _ByNode = False,
    yes: YesFlag = False,
) -> CommandResult:
    """Withdraw your deposit after the delay of `edgora wallet exit`.

    The money returns to your address, or moves to the region that you chose with `exit --into`.
    """
    if by_node:
        with open_client(node, key, genesis_id) as client:
            reply = client.withdraw()
            return CommandResult(reply, f"the deposit of {reply.address} was paid out")
    with _open_contract_for_exit(node, key, genesis_id, announced(rpc)) as (address, _, contract):
        account = contract.run(contract.chain.account(address))
        try:
            payment = contract.transact(f"withdraw {format_ether(account.balance)}", "finishExit", address, yes=yes)
        except RuleRefused as refused:
            if refused.rule != "TaskMarketTooEarly":
                raise
            if not account.exit_at_s:
                raise Refused("no exit is under way", field="exit", fix="run `edgora wallet exit` first") from None
            raise contract.locked_error("the deposit", account.exit_at_s, "exit") from None
        moved = account.balance and not payment.received  # there was a deposit, but it did not come back to this key
        if moved:
            return contract.payment_result(payment, "the deposit is in the other region now")
        return contract.payment_result(payment)


_KeystoreFile = Annotated[
    Path, typer.Argument(metavar="FILE", help="Passphrase-protected key file, in the format of geth and `cast`.")
]


@wallet_app.command("export")
@cli_command(needs_extra="chain")
def wallet_export(file: _KeystoreFile, key: KeyFile = None) -> CommandResult:
    """Back up your key to a new passphrase-protected file.

    Other wallets can read the file too.
    """
    if file == Path("-"):
        raise Refused("a key is not written to standard output", field="FILE", fix="name a file")
    wallet, _ = open_wallet(key)
    export_wallet(wallet, file, read_passphrase(new=True))
    summary = f"the key of 0x{wallet.address.hex()} is in {file}; keep it and its passphrase apart"
    return CommandResult({"address": f"0x{wallet.address.hex()}", "file": str(file)}, summary)


@wallet_app.command("import")
@cli_command(needs_extra="chain")
def wallet_import(
    file: Annotated[
        Path, typer.Argument(metavar="FILE", help="A keystore file, or a private key in hex; - for stdin.")
    ],
    key: KeyFile = None,
) -> CommandResult:
    """Import a key from a file.

    The file can be a backup from `edgora wallet export`, another wallet's keystore, or a private key in hex as MetaMask,
    anvil and `cast wallet new` show it.
    """
    path = key or edgora_home() / "ue.key"
    if path.exists():
        fix = "import it beside that one with --key new.key, and give other commands the same option"
        raise Refused(f"key file {path} exists; it is not overwritten", field="key", fix=fix)
    wallet = import_wallet(Path("/dev/stdin") if file == Path("-") else file, read_passphrase)
    wallet.save(path)
    document = {"address": f"0x{wallet.address.hex()}", "key": str(path)}
    return CommandResult(document, f"the key of 0x{wallet.address.hex()} is in {path}, without a passphrase")


def app_commands(app: typer.Typer) -> None:
    app.add_typer(wallet_app, name="wallet")
