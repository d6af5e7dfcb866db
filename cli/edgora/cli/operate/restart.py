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

__all__ = ["consortium_restart"]


@cli_command(needs_extra="node")
def consortium_restart(
    home: HomeOption,
    ticket: Annotated[
        str | None, typer.Argument(metavar="[TICKET]", help="What this command printed for the first operator.")
    ] = None,
    folder: FolderOption = None,
    rpc: RpcUrl = LOCAL_RPC_URL,
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask before signing.")] = False,
) -> CommandResult:
    """Restart a ledger that has lost its quorum, from the newest block that is left.

    First start all nodes whose keys are left. One operator runs this without a ticket, and the others with the ticket
    that it prints. The ledger goes on once a quorum has. The contract, deposits and stakes stay.
    """
    from edgora.deploy.operate import restart
    from edgora.node.host.process import read_signing_key

    given = None if ticket is None else Ticket.parse(ticket)
    with open_contract(rpc, load_genesis(home, folder), read_signing_key(home / "signer.key", "home")) as contract:
        with progress.status("fetching the newest blocks of the other nodes"):
            before = contract.run(restart.newest_status(home, given))
        restart.check_contract(before, contract.run(contract.chain.head()))
        losses = _losses(before)
        print_wrapped(progress, "; ".join(losses))
        if not yes and not typer.confirm("stop voting, and sign the restart?", err=True):
            raise typer.Exit(1)
        taken = given or restart.new_ticket(before)
        after = contract.run(restart.consent(home, taken))
    has_restarted = after.committed_height > taken.height
    if has_restarted:
        lines = [
            "the ledger has restarted; it takes tasks again once the contract has followed, as `edgora status` shows"
        ]
    else:
        lines = [after.why_observing, f"on the other hosts, run: edgora consortium restart {taken} --home HOME"]
    return CommandResult(
        {"ticket": str(taken), "height": taken.height, "restarted": has_restarted, "lost": losses}, *lines
    )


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
        losses.append("this node still votes, and stops now: restart only if `edgora status` says that too few vote")
    if absent := [str(voter.index) for voter in status.voters if not voter.connected]:
        losses.append(f"validator {', '.join(absent)} is not connected, and may have later blocks")
    return losses
