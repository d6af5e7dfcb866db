"""`edgora consortium restart`: restart a ledger that has lost its quorum (ledger.md 12)."""

from typing import TYPE_CHECKING, Annotated

import typer

from edgora.cli.operate.server import FolderOption, HomeOption, load_genesis
from edgora.cli.options import LOCAL_RPC_URL, RpcUrl
from edgora.cli.output import CommandResult, cli_command, print_wrapped, progress
from edgora.cli.use.payments import format_time, open_contract
from edgora.wire.ledger.restarts import Ticket

if TYPE_CHECKING:
    from edgora.ports.consensus import ConsensusStatus


_RESTARTED = "the ledger has restarted; it takes tasks again once the contract has followed, as `edgora status` shows"


@cli_command(needs_extra="node")
def consortium_restart(
    home: HomeOption,
    ticket: Annotated[
        str | None, typer.Argument(metavar="[TICKET]", help="What this command printed for the first operator.")
    ] = None,
    folder: FolderOption = None,
    rpc: RpcUrl = LOCAL_RPC_URL,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask before signing.")] = False,
    force: Annotated[
        bool, typer.Option("--force", help="Sign even if the ledger runs. That takes this node's vote from it.")
    ] = False,
) -> CommandResult:
    """Restart a ledger that has lost its quorum, from the newest block that is left.

    First start all nodes whose keys are left. One operator runs this without a ticket, and the others with the ticket
    that it prints. The ledger goes on once a quorum has. The contract, deposits and stakes stay.

    The command first asks the ledger for a block, and refuses if one comes.
    """
    from edgora.deploy.operate import restart
    from edgora.node.host.process import read_signing_key

    given = None if ticket is None else Ticket.parse(ticket)
    genesis, key = load_genesis(home, folder), read_signing_key(home / "signer.key", "home")
    with open_contract(rpc, genesis, key) as contract:
        with progress.status("looking whether the ledger runs, and fetching the newest blocks of the other nodes"):
            before = contract.run(restart.newest_status(home, given, genesis, key, force=force))
        if given is not None and restart.is_done(before, given):
            return _result(given, [], "this restart is done already, and there is nothing left to sign", _RESTARTED)
        restart.check_contract(before, contract.run(contract.chain.head()))
        losses = _losses(before)
        print_wrapped(progress, "; ".join(losses))
        if not yes and not typer.confirm("stop voting, and sign the restart?", err=True):
            raise typer.Exit(1)
        taken = given or restart.new_ticket(before)
        after = contract.run(restart.consent(home, taken))
    if restart.is_done(after, taken):
        return _result(taken, losses, _RESTARTED)
    next_step = f"on the other hosts, run: edgora consortium restart {taken} --home HOME"
    return _result(taken, losses, after.why_observing, next_step, has_restarted=False)


def _result(ticket: Ticket, losses: list[str], *lines: str, has_restarted: bool = True) -> CommandResult:
    document = {"ticket": str(ticket), "height": ticket.height, "restarted": has_restarted, "lost": losses}
    return CommandResult(document, *lines)


def _losses(status: "ConsensusStatus") -> list[str]:
    height = status.committed_height
    losses = [
        f"all that was ordered after block {height:,} of {format_time(status.header_time_ms // 1000)} is lost",
        "nobody pays or is paid for those tasks, nor for results that still wait for an audit",
        "deposits are read from the chain again, and operators must repeat their later votes and open approvals",
    ]
    if (known := max(status.prepared_height, *(voter.committed_height for voter in status.voters))) > height:
        losses.append(f"there are traces of blocks up to {known:,}, which this node could not fetch")
    if not status.why_observing:
        losses.append("this node still votes, and stops now")
    if absent := [str(voter.index) for voter in status.voters if not voter.connected]:
        losses.append(f"validator {', '.join(absent)} is not connected, and may have later blocks")
    return losses
