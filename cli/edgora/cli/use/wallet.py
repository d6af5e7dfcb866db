"""`edgora wallet`: move a user's money from an ordinary wallet into a deposit and back.

Strings such as "depositFor" name the contract's functions, and `RuleRefused.rule` names the error that a call reverted
with. Taking a deposit back has two steps: `exit` requests it, and `withdraw` pays it out after a delay.
"""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Annotated

import typer

from edgora.cli.local_defaults import IfNeeded, announced
from edgora.cli.options import LOCAL_RPC_URL, GenesisId, KeyFile, NodeUrls, RpcUrl, nodes_or_local
from edgora.cli.output import CommandResult, build_table, cli_command, print_wrapped, progress
from edgora.cli.use.end_notice import warn_if_contract_ends
from edgora.cli.use.payments import (
    AcceptCode,
    ContractSession,
    YesFlag,
    format_time,
    open_address,
    open_contract,
    read_passphrase,
)
from edgora.cli.use.refunds import refund_locks
from edgora.cli.use.ue_client import open_client, open_wallet, published_block
from edgora.client import Client
from edgora.client.tools import Pins, edgora_home, export_wallet, format_ms, import_wallet, other_region_address
from edgora.wire import rest
from edgora.wire.chain.coins import format_ether, parse_address, parse_wei
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Conflict, EdgoraError, Refused, RuleRefused, Unavailable

wallet_app = typer.Typer(help="Deposit money, check your balance, and withdraw.", no_args_is_help=True)

_MIN_DEPOSIT_WAIT_S = 120
"""How long `deposit` waits for the servers to see the money, in addition to twice the chain's confirmation time."""
_RESUME_HINT = "run the same command again to go on waiting: nothing is paid twice"

_ByNode = Annotated[
    bool, typer.Option("--by-node", help="Only sign; a node sends the transaction and pays the gas. Needs no --rpc.")
]
_ContractAddress = Annotated[
    str | None, typer.Option("--contract", metavar="ADDRESS", help="The contract's address. With it, no node is asked.")
]


@contextmanager
def _open_contract_for_exit(
    node: list[str] | None,
    key: Path | None,
    genesis_id: str | None,
    rpc: str,
    address: str | None,
    accept_code: str | None = None,
) -> Iterator[ContractSession]:
    """Yield a session with the contract that holds the user's money. No node can prevent that.

    The contract is the one at `address`, or that of the saved document with `genesis_id`. Only without these is a node
    asked. If it fails, or names another consortium than the pinned one, the pinned one's saved document counts.
    """
    if address is not None:
        if genesis_id is not None:
            raise Refused("--contract and --genesis-id both name a contract", field="contract", fix="leave one out")
        with open_address(rpc, parse_address(address, "contract"), open_wallet(key)[0].signing, accept_code) as session:
            yield session
        return
    genesis = None if genesis_id is None else Pins().saved_genesis(genesis_id)
    block_hint = 0
    if genesis is not None:
        wallet = open_wallet(key)[0]
    else:
        try:
            with open_client(node, key, genesis_id) as client:
                genesis, wallet, block_hint = _genesis_of(client), client.wallet, published_block(client)
        except EdgoraError as error:  # also a refusal, since a node chooses its answer
            wallet, genesis = open_wallet(key)[0], _saved_instead(error, node, genesis_id)
    with open_contract(rpc, genesis, wallet.signing, accept_code, block_hint) as session:
        yield session


def _saved_instead(error: EdgoraError, node: list[str] | None, genesis_id: str | None) -> Genesis:
    """Return the saved genesis document that stands in for a node that has failed. Without one, raise `error`."""
    genesis = Pins().genesis_of(nodes_or_local(node)[0]) if genesis_id is None else Pins().saved_genesis(genesis_id)
    if genesis is None:
        error.fix = "name the contract with --contract ADDRESS, which needs no node" + (
            f"; or {error.fix}" if error.fix else ""
        )
        raise error
    progress.print(f"no node answers for it, and none is needed: the contract is 0x{genesis.market_address.hex()}")
    return genesis


def _refuse_with_node(address: str | None) -> None:
    if address is not None:
        raise Refused("a node sends only to its own contract", field="contract", fix="leave out --by-node")


def _print_terms(genesis: Genesis) -> None:
    """Tell the user what they need to get a deposit back."""
    delay = timedelta(seconds=genesis.market.exit_delay_s)
    print_wrapped(
        progress, f"an exit takes {delay}, and needs the contract's address: 0x{genesis.market_address.hex()}"
    )


def _fetch_region(url: str, key: Path | None) -> tuple[Genesis, int]:
    """Fetch the genesis document from the node at `url`, and the block that is said to have created its contract."""
    with open_client([url], key, genesis_id=None) as client:
        return _genesis_of(client), published_block(client)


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
    accept_code: AcceptCode = None,
) -> CommandResult:
    """Move coins from your address into a deposit, which pays for tasks.

    Refuses a contract with unknown code. Waits until the servers have seen the deposit.
    """
    wei = parse_wei(amount, "amount")
    with (
        open_client(node, key, genesis_id) as client,
        open_contract(
            rpc, _genesis_of(client), client.wallet.signing, accept_code, published_block(client)
        ) as contract,
    ):
        ue = client.wallet.address if to is None else parse_address(to, "for")
        _print_terms(_genesis_of(client))
        warn_if_contract_ends(contract)
        # `remember`: if this command is interrupted, its next run finds this payment and does not pay again.
        payment = contract.transact(f"deposit for 0x{ue.hex()}", "depositFor", ue, wei=wei, yes=yes, remember=True)
        account = contract.run(contract.chain.account(ue))
        lag_s = client.get("/v1/info", rest.Info).chain_lag_s
        progress.print(f"it counts once its block is deep enough: on this chain after {format_ms(1000 * lag_s)}")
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
    rpc: RpcUrl = LOCAL_RPC_URL,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    contract_address: _ContractAddress = None,
) -> CommandResult:
    """Show your coins, your deposit, and how much of the deposit is free.

    Only a node knows what is free. Without one, the rest is shown.
    """
    ledger_account = None
    with ExitStack() as stack:
        if contract_address is not None:
            contract = stack.enter_context(_open_contract_for_exit(node, key, genesis_id, rpc, contract_address))
        else:
            try:
                with open_client(node, key, genesis_id) as client:
                    genesis, wallet, ledger_account = _genesis_of(client), client.wallet, client.account()
            except EdgoraError as error:  # also a refusal, since a node chooses its answer
                wallet, genesis = open_wallet(key)[0], _saved_instead(error, node, genesis_id)
            contract = stack.enter_context(open_contract(rpc, genesis, wallet.signing))
        address = contract.address
        warn_if_contract_ends(contract)
        coins = contract.run(contract.chain.balance(address))
        account = contract.run(contract.chain.account(address))
    amounts = {"coins": coins, "deposit": account.balance}
    if ledger_account is not None:
        reserved = int(ledger_account.reserved)
        # Spent on the ledger, but not yet settled on the chain. The chain was read later, and may be ahead.
        unpaid = max(0, int(ledger_account.spent) - account.spent)
        amounts |= {"unpaid": unpaid, "reserved": reserved, "free": max(0, account.balance - unpaid - reserved)}
    labels = ("coins of the address", "deposit", "of that, for tasks that are done", "for tasks under way", "free")
    rows = [(name, format_ether(wei)) for name, wei in zip(labels, amounts.values(), strict=False)]
    document = {f"{name}_wei": str(wei) for name, wei in amounts.items()}
    document["contract"] = f"0x{contract.chain.market.hex()}"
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
    contract_address: _ContractAddress = None,
    accept_code: AcceptCode = None,
) -> CommandResult:
    """Start withdrawing your whole deposit.

    Servers stop accepting tasks that the deposit would pay for. The deposit stays locked for a delay, during which
    finished tasks are paid. After the delay, run `edgora wallet withdraw`.
    """
    # A region is a consortium that shares its contract with others. Its genesis document identifies it.
    region, block_hint = (None, 0) if into is None else _fetch_region(into, key)
    if by_node:
        _refuse_with_node(contract_address)
        with open_client(node, key, genesis_id) as client:
            reply = client.leave(region=region)
            return CommandResult(reply, f"run `edgora wallet withdraw` from {format_time(reply.exit_at_s or 0)} on")
    with _open_contract_for_exit(node, key, genesis_id, announced(rpc), contract_address, accept_code) as contract:
        address = contract.address
        call = (
            ("requestExit",) if region is None else ("requestMove", _checked_destination(contract, region, block_hint))
        )
        account = contract.run(contract.chain.account(address))
        if not account.balance and not account.exit_at_s:
            detail = f"0x{address.hex()} has no deposit in the contract 0x{contract.chain.market.hex()}"
            raise Refused(detail, field="deposit", fix="name an earlier consortium with --contract or --genesis-id")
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
        named = f" --contract 0x{contract.chain.market.hex()}" if contract_address or genesis_id else ""
        return contract.payment_result(
            payment, f"run `edgora wallet withdraw{named}` from {format_time(exit_at_s)} on", exit_at_s=exit_at_s
        )


def _checked_destination(contract: ContractSession, region: Genesis, block_hint: int) -> bytes:
    """Return the address of the region that a deposit moves to. For that region, the move is a deposit."""
    # Without our own document, it is left to the contract to refuse what is not one of its regions.
    address = region.market_address if contract.genesis is None else other_region_address(contract.genesis, region)
    contract.check_code(region, block_hint)
    _print_terms(region)
    return address


@wallet_app.command("withdraw")
@cli_command(needs_extra="chain")
def wallet_withdraw(
    rpc: RpcUrl = IfNeeded(LOCAL_RPC_URL),
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    by_node: _ByNode = False,
    yes: YesFlag = False,
    contract_address: _ContractAddress = None,
) -> CommandResult:
    """Withdraw your deposit after the delay of `edgora wallet exit`.

    The money returns to your address, or moves to the region that you chose with `exit --into`.
    """
    if by_node:
        _refuse_with_node(contract_address)
        with open_client(node, key, genesis_id) as client:
            reply = client.withdraw()
            return CommandResult(reply, f"the deposit of {reply.address} was paid out")
    with _open_contract_for_exit(node, key, genesis_id, announced(rpc), contract_address) as contract:
        address = contract.address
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


@wallet_app.command("refund")
@cli_command(needs_extra="chain")
def wallet_refund(
    task: Annotated[
        str | None, typer.Argument(help="The task's whole id. Default: all your locks, from the contract's logs.")
    ] = None,
    rpc: RpcUrl = LOCAL_RPC_URL,
    node: NodeUrls = None,
    key: KeyFile = None,
    genesis_id: GenesisId = None,
    contract_address: _ContractAddress = None,
    yes: YesFlag = False,
) -> CommandResult:
    """Take back what `submit --pay lock` has locked, once the lock has ended.

    Servers do this for you while they run.
    """
    with _open_contract_for_exit(node, key, genesis_id, rpc, contract_address) as contract:
        return refund_locks(contract, task, yes=yes)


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
