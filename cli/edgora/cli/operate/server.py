"""`edgora server`: manage a server's stake and earnings on the contract.

Strings such as "setMeta" name the contract's functions, and `RuleRefused.rule` names the error that a call reverted
with. A server has two keys: the signer is its node's key, and the owner's key controls its earnings and stake.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, NamedTuple, NoReturn

import typer

from edgora.cli.options import LOCAL_RPC_URL, RpcUrl
from edgora.cli.output import CommandResult, build_table, cli_command, print_wrapped, progress
from edgora.cli.use.payments import AcceptCode, ContractSession, YesFlag, format_time, open_contract, read_key
from edgora.wire.chain.coins import format_ether, parse_address
from edgora.wire.errors import Conflict, EdgoraError, NotFound, Refused, RuleRefused

if TYPE_CHECKING:
    from edgora.ports.chain import ServerView
    from edgora.wire.consortium.genesis import Genesis


server_app = typer.Typer(help="Register a server, and withdraw its earnings and stake.", no_args_is_help=True)

HomeOption = Annotated[Path, typer.Option("--home", help="The node's own folder.")]
FolderOption = Annotated[
    Path | None,
    typer.Option(
        "--folder", help="Folder with the genesis document. Default: the document in --home, or that of its node."
    ),
]
OwnerKeyOption = Annotated[
    Path | None, typer.Option("--key", help="Key file of the server's owner. Default: the node's own key.")
]


class RegisteredServer(NamedTuple):
    """A registered server: a session with the contract, the server's number, and its record on the contract."""

    contract: ContractSession
    id: int
    record: "ServerView"


def load_genesis(home: Path, folder: Path | None) -> "Genesis":
    from edgora.deploy.operate.approvals import TIMEOUT_S, request_json
    from edgora.deploy.setup.run_folder import read_endpoint, read_genesis
    from edgora.outbound.clients import http_client
    from edgora.wire import rest
    from edgora.wire.consortium.genesis import Genesis

    if folder is not None:
        return read_genesis(folder)
    if (home / "genesis.bin").exists():  # a seller's, whose node may have stopped for good
        return read_genesis(home)
    with http_client(timeout=TIMEOUT_S) as http:
        info = request_json(http, f"{read_endpoint(home).network_url}/v1/info", rest.Info)
    return Genesis.from_bytes(bytes.fromhex(info.genesis[2:]))  # without "0x"


def ask_creation_block(url: str) -> int:
    """Return the block that the node at `url` says has created the contract, or 0."""
    from edgora.deploy.operate.approvals import TIMEOUT_S, request_json
    from edgora.outbound.clients import http_client
    from edgora.wire import rest

    with suppress(EdgoraError), http_client(timeout=TIMEOUT_S) as http:
        return request_json(http, f"{url}/v1/contract", rest.Contract).creation_block or 0
    return 0


def _block_hint(home: Path, folder: Path | None) -> int:
    """Return the block that the deployment file in `folder` names, or else the node of `home`."""
    from edgora.adapters.chain.chain_deploy import read_deployment
    from edgora.deploy.setup.run_folder import read_endpoint

    if folder is None:
        return ask_creation_block(read_endpoint(home).network_url)
    with suppress(EdgoraError):
        return read_deployment(folder / "deployment.json").block
    return 0


@contextmanager
def open_server(
    home: Path, folder: Path | None, key: Path | None, rpc: str, *, require_owner: bool = True
) -> Iterator[RegisteredServer]:
    """Find the server of `home` on the contract. With `require_owner`, raise Refused unless the key is its owner's."""
    from edgora.node.host.process import read_signing_key

    genesis = load_genesis(home, folder)
    signer = read_signing_key(home / "signer.key", "home")
    signing_key = signer if key is None else read_key(key)
    with open_contract(rpc, genesis, signing_key) as contract:
        number = contract.run(contract.chain.server_of(signer.address))
        record = None if number is None else contract.run(contract.chain.server(number))
        if number is None or record is None:
            raise NotFound(
                f"the server with signer 0x{signer.address.hex()} is not registered",
                field="home",
                fix="run `edgora server register`, or start its node, which does it",
            )
        if require_owner and record.owner != signing_key.address:
            raise Refused(
                f"server {number} belongs to 0x{record.owner.hex()}, the key is that of 0x{signing_key.address.hex()}",
                field="key",
                fix="give the owner's key file: --key",
            )
        yield RegisteredServer(contract, number, record)


def _key_document_hash(home: Path) -> bytes:
    """Return the hash of the node's key document, which lists its public keys and addresses."""
    from edgora.deploy.setup.run_folder import read_endpoint, read_node_keys

    return bytes(read_node_keys(home).metadata(read_endpoint(home)).hash)


@server_app.command("register")
@cli_command(needs_extra="node")
def server_register(
    home: HomeOption,
    folder: FolderOption = None,
    owner: Annotated[
        str | None,
        typer.Option(
            "--owner", help="Address that owns the earnings and the stake. Default: the address of the node's key."
        ),
    ] = None,
    rpc: RpcUrl = LOCAL_RPC_URL,
    yes: YesFlag = False,
    accept_code: AcceptCode = None,
) -> CommandResult:
    """Register a server on the contract, paying its stake from the node's key.

    An unregistered node does this itself when it starts, and becomes its own owner.
    """
    from edgora.cli.operate.staking import warn_if_endless
    from edgora.node.host.process import read_signing_key

    genesis = load_genesis(home, folder)
    signer = read_signing_key(home / "signer.key", "home")
    meta_hash = _key_document_hash(home)
    owner_address = signer.address if owner is None else parse_address(owner, "owner")
    stake_wei = genesis.min_stake_gwei * 10**9
    with open_contract(rpc, genesis, signer, accept_code, _block_hint(home, folder)) as contract:
        warn_if_endless(contract)
        try:
            payment = contract.transact(
                "register with a stake", "register", owner_address, meta_hash, wei=stake_wei, yes=yes
            )
        except RuleRefused as refused:
            if refused.rule != "ConsortiumSignerTaken":
                raise
            number = contract.run(contract.chain.server_of(signer.address))
            raise Conflict(
                f"0x{signer.address.hex()} is server {number} already",
                field="home",
                fix="`edgora server earnings` shows it",
            ) from None
        number = contract.run(contract.chain.server_of(signer.address))
        return contract.payment_result(
            payment,
            f"server {number}, owned by 0x{owner_address.hex()}",
            server=number,
            owner="0x" + owner_address.hex(),
        )


@server_app.command("meta")
@cli_command(needs_extra="node")
def server_meta(
    home: HomeOption,
    folder: FolderOption = None,
    key: OwnerKeyOption = None,
    rpc: RpcUrl = LOCAL_RPC_URL,
    yes: YesFlag = False,
) -> CommandResult:
    """Record the server's new keys or addresses on the contract.

    A node that is its own owner does this itself.
    """
    meta_hash = _key_document_hash(home)
    with open_server(home, folder, key, rpc) as (contract, number, record):
        if record.meta_hash == meta_hash:
            raise Conflict(f"the contract names the keys of server {number} already", field="home")
        payment = contract.transact(f"name the new keys of server {number}", "setMeta", number, meta_hash, yes=yes)
        return contract.payment_result(payment, server=number, meta_hash="0x" + meta_hash.hex())


@server_app.command("earnings")
@cli_command(needs_extra="node")
def server_earnings(home: HomeOption, folder: FolderOption = None, rpc: RpcUrl = LOCAL_RPC_URL) -> CommandResult:
    """Show a server's earnings, stake, owner, and coins for gas."""
    with open_server(home, folder, key=None, rpc=rpc, require_owner=False) as (contract, number, record):
        earned = contract.run(contract.chain.earned(number))
        coins = contract.run(contract.chain.balance(record.signer))
        amounts = (("earnings", earned.balance), ("stake", record.stake), ("coins of the node's key, for gas", coins))
        summary = f"of {earned.tasks} tasks; owner 0x{record.owner.hex()}"
        service_status = f"unbonding until {format_time(record.unbond_at_s)}" if record.unbond_at_s else "in service"
        if record.unbond_at_s and record.signer in contract.run(contract.chain.validators()):
            service_status = "unbonding, but locked while it is a validator"
        end = contract.run(contract.chain.ending())
        if end is not None and end.ends_at_s:
            is_open = contract.run(contract.chain.time_s()) < end.notice_at_s
            service_status += (
                f"; the consortium ends at {format_time(end.ends_at_s)}" + is_open * " unless a quorum answers"
            )
        document = {
            "server": number,
            "owner": "0x" + record.owner.hex(),
            "earnings_wei": str(earned.balance),
            "stake_wei": str(record.stake),
            "coins_wei": str(coins),
            "tasks": earned.tasks,
            "unbond_at_s": record.unbond_at_s or None,
            "ends_at_s": (end and end.ends_at_s) or None,
        }
        rows = [(name, format_ether(wei)) for name, wei in amounts]
        return CommandResult(document, build_table(f"server {number}", "what | amount", rows), summary, service_status)


@server_app.command("withdraw")
@cli_command(needs_extra="node")
def server_withdraw(
    home: HomeOption,
    folder: FolderOption = None,
    key: OwnerKeyOption = None,
    to: Annotated[str | None, typer.Option("--to", help="Address to pay. Default: the owner.")] = None,
    rpc: RpcUrl = LOCAL_RPC_URL,
    yes: YesFlag = False,
) -> CommandResult:
    """Withdraw all of a server's earnings."""
    with open_server(home, folder, key, rpc) as (contract, number, record):
        payee = record.owner if to is None else parse_address(to, "to")
        earned = contract.run(contract.chain.earned(number)).balance
        try:
            payment = contract.transact(
                f"withdraw {format_ether(earned)} to 0x{payee.hex()}", "withdraw", number, payee, yes=yes
            )
        except RuleRefused as refused:
            if refused.rule != "TaskMarketBadAmount":
                raise
            raise Refused(
                f"server {number} has no earnings now",
                field="earnings",
                fix="try again after the next batch: `edgora server earnings` shows them",
            ) from None
        return contract.payment_result(payment, server=number, to="0x" + payee.hex())


@server_app.command("unbond")
@cli_command(needs_extra="node")
def server_unbond(
    home: HomeOption,
    folder: FolderOption = None,
    key: OwnerKeyOption = None,
    rpc: RpcUrl = LOCAL_RPC_URL,
    yes: YesFlag = False,
) -> CommandResult:
    """Take a server out of service and start releasing its stake.

    The server gets no more tasks, and this cannot be undone. After a delay, withdraw the stake with
    `edgora server stake`. A validator's delay starts when a quorum has removed it.
    """
    with open_server(home, folder, key, rpc) as server:
        contract, number, record = server
        caveat = _validator_caveat(server)
        if caveat and not record.unbond_at_s:
            print_wrapped(progress, f"unbonding cannot be undone, and {caveat}")
        try:
            payment = contract.transact(f"unbond server {number}", "unbond", number, yes=yes)
        except RuleRefused as refused:
            if refused.rule != "ConsortiumTooEarly":
                raise
            raise Conflict(
                f"server {number} is unbonding already, "
                + (f"but {caveat}" if caveat else f"until {format_time(record.unbond_at_s)}"),
                field="server",
                fix="run `edgora server stake` then",
            ) from None
        updated_record = contract.run(contract.chain.server(number)) or record
        unbond_at_s = updated_record.unbond_at_s
        return contract.payment_result(
            payment,
            caveat or f"run `edgora server stake` from {format_time(unbond_at_s)} on",
            server=number,
            unbond_at_s=unbond_at_s,
            caveat=caveat or None,
        )


def _validator_caveat(server: RegisteredServer) -> str:
    """Return what keeps a validator's stake locked although it unbonds; "" for any other server."""
    contract, chain = server.contract, server.contract.chain
    if server.record.signer not in contract.run(chain.validators()):
        return ""
    locked = f"server {server.id} is a validator. Its stake stays locked until a quorum has removed or replaced it"
    if contract.run(chain.ending()) is None:
        return (
            f"{locked}. This contract is of release 0.7.0 or earlier and cannot end, so the last four validators never "
            "get their stakes back. Let one validator unbond at a time, or it may be impossible to replace any. "
            "Keep its node running until it is replaced"
        )
    return (
        f"{locked} and the delay has passed again, or until the consortium has ended. "
        "Keep its node running until then. If all validators stop, run `edgora consortium end`"
    )


@server_app.command("stake")
@cli_command(needs_extra="node")
def server_stake(
    home: HomeOption,
    folder: FolderOption = None,
    key: OwnerKeyOption = None,
    rpc: RpcUrl = LOCAL_RPC_URL,
    yes: YesFlag = False,
) -> CommandResult:
    """Withdraw a server's stake.

    The delay after `edgora server unbond` must be over, and the server must not be a validator. Once the
    consortium has ended, every stake is free.
    """
    with open_server(home, folder, key, rpc) as server:
        try:
            payment = server.contract.transact(
                f"take {format_ether(server.record.stake)} of stake back", "withdrawStake", server.id, yes=yes
            )
        except RuleRefused as refused:
            _raise_stake_error(server, refused)
        return server.contract.payment_result(payment, server=server.id)


def _raise_stake_error(server: RegisteredServer, refused: RuleRefused) -> NoReturn:
    """Raise an error that explains why the contract refused to pay out the stake."""
    number = server.id
    unbond_at_s = server.record.unbond_at_s  # 0 while the server is in service
    contract = server.contract
    end = contract.run(contract.chain.ending())
    is_ending = end is not None and 0 < end.notice_at_s <= contract.run(contract.chain.time_s())
    match refused.rule:
        case "ConsortiumStakeLocked" if end and is_ending:
            raise contract.locked_error(f"the stake of server {number}", end.ends_at_s, "server") from None
        case "ConsortiumTooEarly":
            raise contract.locked_error(f"the stake of server {number}", unbond_at_s, "server") from None
        case "ConsortiumStakeLocked" if unbond_at_s:
            raise Conflict(
                f"server {number} is a validator, so its stake is locked",
                field="server",
                fix=f"have a quorum run `edgora consortium remove {number}` or `rotate`, and try again after that"
                ". If too few vote, run `edgora consortium restart`"
                + (
                    ""
                    if end is None
                    else ". If too few keys are left, or all want to stop, run `edgora consortium end`"
                ),
            ) from None
        case "ConsortiumStakeLocked":
            raise Refused(f"server {number} is in service", field="server", fix="run `edgora server unbond`") from None
        case "ConsortiumBadStake":
            raise Refused(f"server {number} has no stake left", field="server") from None
    raise refused


def app_commands(app: typer.Typer) -> None:
    app.add_typer(server_app, name="server")
