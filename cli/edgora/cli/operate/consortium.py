"""`edgora consortium`: decisions that the servers make together."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from edgora.cli.local_defaults import IfNeeded, announced
from edgora.cli.operate.ending import consortium_end
from edgora.cli.operate.restart import consortium_restart
from edgora.cli.operate.votes import consortium_prefer, consortium_sellers
from edgora.cli.options import LOCAL_NODES
from edgora.cli.output import CommandResult, build_table, cli_command, progress
from edgora.wire.errors import Refused
from edgora.wire.urls import base_url

if TYPE_CHECKING:
    from edgora.deploy.operate.admission import AdmissionStatus
    from edgora.deploy.operate.membership import ValidatorStatus


consortium_app = typer.Typer(
    help="Manage the consortium's servers, auditors, policies, rules, credit, rewards, restart and end.",
    no_args_is_help=True,
)
consortium_app.command("sellers")(consortium_sellers)
consortium_app.command("prefer")(consortium_prefer)
consortium_app.command("restart")(consortium_restart)
consortium_app.command("end")(consortium_end)


@consortium_app.command("upgrade")
@cli_command(needs_extra="node")
def consortium_upgrade(
    home: Annotated[
        Path | None,
        typer.Option("--home", help="Your node's folder. If given, approve the newest rules on behalf of this node."),
    ] = None,
    from_height: Annotated[int, typer.Option("--from", min=0, help="Block height from which the approval counts.")] = 0,
    node: Annotated[
        str, typer.Option("--node", callback=base_url, help="Without --home: URL of a node to ask.")
    ] = IfNeeded(LOCAL_NODES[0]),
) -> CommandResult:
    """Show or approve an upgrade of the ledger's rules.

    Shows the active version of the rules and who has approved the newest version. With --home, approves it. The newest
    version takes effect a few blocks after a quorum has approved it. Install this release on every node first.
    """
    from edgora.deploy.operate.upgrade import approve, fetch_rules_status
    from edgora.wire.versions import rules_trouble

    status = fetch_rules_status(announced(node)) if home is None else approve(home, from_height)
    lines = [f"version {status.version} of the rules holds"]
    if status.upcoming is not None:
        lines.append(f"version {status.upcoming.version} holds from block {status.upcoming.height:,} on")
    elif trouble := rules_trouble(status.version):
        lines = [str(trouble)]
    elif status.version < status.newest:
        lines.append(f"version {status.newest} needs approval by {status.quorum} validators. {status.changes}")
    rows = [(n.server, n.release or "no answer", n.knows or "-", n.approved or "-") for n in status.nodes]
    return CommandResult(status, *lines, build_table("nodes", "server | release | knows version | has approved", rows))


@consortium_app.command("raise")
@cli_command(needs_extra="node")
def consortium_raise(
    home: Annotated[
        Path | None, typer.Option("--home", help="Your node's folder. If given, vote on behalf of this node.")
    ] = None,
    credit: Annotated[
        int | None,
        typer.Option(
            "--credit",
            min=1,
            max=2**48 - 1,
            help="With --home: fuel to vote for. Default: as much as the stakes cover, up to a new consortium's.",
        ),
    ] = None,
    node: Annotated[
        str, typer.Option("--node", callback=base_url, help="Without --home: URL of a node to ask.")
    ] = IfNeeded(LOCAL_NODES[0]),
) -> CommandResult:
    """Show or raise the credit of servers, which bounds the largest task.

    Credit is the fuel that a server may hold at once. It becomes the most that a quorum has voted for, as far as the
    stakes cover the fines at the validators' asks. It is never lowered.
    """
    from edgora.deploy.operate.credit import fetch_credit, vote_for_credit

    if home is None and credit is not None:
        raise Refused("--credit is a vote, which a node must sign", field="home", fix="add --home FOLDER")
    status = fetch_credit(announced(node)) if home is None else vote_for_credit(home, credit)
    lines = [f"a server may hold {status.credit:,} fuel at once; at today's asks the stakes cover {status.covered:,}"]
    if status.votes:
        votes = ", ".join(f"server {server} for {vote:,}" for server, vote in status.votes.items())
        lines.append(f"votes: {votes}; {status.quorum} are needed")
    if status.paced:
        lines.append(
            f"paced: server {', '.join(map(str, status.paced))}. After `edgora node unpace` a server sells its "
            "processor at a thousandth of the ask, and lower asks let the stakes cover more"
        )
    return CommandResult(status, *lines)


@consortium_app.command("members")
@cli_command(needs_extra="node")
def consortium_members(
    node: Annotated[str, typer.Option("--node", callback=base_url, help="URL of a node to ask.")] = LOCAL_NODES[0],
) -> CommandResult:
    """Show the validators, and any decided or proposed changes to them."""
    from edgora.deploy.operate.membership import fetch_validators

    return _members_result(fetch_validators(node))


_Home = Annotated[
    Path, typer.Option("--home", help="Folder of your own node, which must be a validator. It signs the approval.")
]
_MEMBER_ARGUMENT = typer.Argument(
    metavar="MEMBER.json",
    help="The member.json from `edgora keys new`; - for stdin. Its node must be running and registered.",
)


@consortium_app.command("add")
@cli_command(needs_extra="node")
def consortium_add(member: Annotated[list[Path], _MEMBER_ARGUMENT], home: _Home) -> CommandResult:
    """Approve adding validators.

    They join once a quorum has approved the same change.
    """
    return _approve_change(home, joining=member, leaving=[])


@consortium_app.command("remove")
@cli_command(needs_extra="node")
def consortium_remove(
    server: Annotated[list[int], typer.Argument(metavar="SERVER", min=0, help="Number of a server to remove.")],
    home: _Home,
) -> CommandResult:
    """Approve removing validators.

    They leave once a quorum has approved the same change.
    """
    return _approve_change(home, joining=[], leaving=server)


@consortium_app.command("rotate")
@cli_command(needs_extra="node")
def consortium_rotate(
    old: Annotated[int, typer.Argument(metavar="OLD", min=0, help="Number of the server that leaves.")],
    member: Annotated[Path, _MEMBER_ARGUMENT],
    home: _Home,
) -> CommandResult:
    """Approve replacing a validator, for a new machine or new keys."""
    return _approve_change(home, joining=[member], leaving=[old])


@consortium_app.command("auditors")
@cli_command(needs_extra="node")
def consortium_auditors(
    node: Annotated[str, typer.Option("--node", callback=base_url, help="URL of a node to ask.")] = LOCAL_NODES[0],
) -> CommandResult:
    """Show which servers audit, and the votes to admit or revoke others."""
    from edgora.deploy.operate.admission import fetch_admissions

    return _admissions_result(fetch_admissions(node))


_Servers = Annotated[list[int], typer.Argument(metavar="SERVER", min=0, help="Number of a registered server.")]


@consortium_app.command("admit")
@cli_command(needs_extra="node")
def consortium_admit(server: _Servers, home: _Home) -> CommandResult:
    """Vote to let servers that are no validators audit and run verified tasks.

    They do once a quorum has voted. Admit only whom you trust as a validator: the number of faulty servers that the
    consortium tolerates stays the same, and now includes these.
    """
    from edgora.deploy.operate.admission import vote_on_admission

    return _admissions_result(vote_on_admission(home, server, admitted=True))


@consortium_app.command("revoke")
@cli_command(needs_extra="node")
def consortium_revoke(server: _Servers, home: _Home) -> CommandResult:
    """Vote to end the admission of servers, or take back your vote to admit them.

    They go on computing and earning.
    """
    from edgora.deploy.operate.admission import vote_on_admission

    return _admissions_result(vote_on_admission(home, server, admitted=False))


@consortium_app.command("reward")
@cli_command(needs_extra="node")
def consortium_reward(
    amount: Annotated[
        str, typer.Argument(metavar="AMOUNT", help="Limit on the total of all rewards ever paid, such as 2.5ether.")
    ],
    homes: Annotated[
        Path,
        typer.Option("--homes", help="Folder that contains deployer/deployer.key, as created by `edgora genesis`."),
    ],
    node: Annotated[str, typer.Option("--node", callback=base_url, help="URL of a node.")] = LOCAL_NODES[0],
) -> CommandResult:
    """Fund rewards for the servers that publish batches.

    This applies to a consortium with work rounds, in which servers race by proof of work to publish a batch of
    payments. Rewards are paid from the deposit of the deployer's address. Add to that deposit with
    `edgora wallet deposit --for ADDRESS`.
    """
    from edgora.deploy.operate.approvals import fund_reward_pool
    from edgora.wire.chain.coins import format_ether, parse_wei

    wei = parse_wei(amount, "amount")
    fund_reward_pool(homes, node, wei)
    return CommandResult({"cap": str(wei)}, f"rewards may take {format_ether(wei)} in all")


def _approve_change(home: Path, joining: Iterable[Path], leaving: Sequence[int]) -> CommandResult:
    from edgora.deploy.operate.membership import approve
    from edgora.deploy.setup.founding import read_member

    documents = [read_member(path) for path in joining]
    with progress.status("approving, once the contract and a quorum know the new server"):
        return _members_result(approve(home, documents, leaving))


def _admissions_result(status: "AdmissionStatus") -> CommandResult:
    rows = []
    for server in status.servers:
        audits = "yes, a validator" if server.validator else "yes, admitted" if server.admitted else "no"
        votes = f"to {'revoke' if server.admitted else 'admit'}: {', '.join(map(str, server.votes))}"
        rows.append((server.server, server.signer, audits, votes if server.votes else "-"))
    line = f"at most {status.max_faulty} of the servers that audit may be faulty; a change needs {status.quorum} votes"
    return CommandResult(status, line, build_table("servers", "server | signer | audits | votes", rows))


def _members_result(membership: "ValidatorStatus") -> CommandResult:
    def join_numbers(servers: Iterable[int]) -> str:
        return ", ".join(map(str, servers))

    lines = [f"epoch {membership.epoch}: {len(membership.validators)} validators, {membership.quorum} of them decide"]
    upcoming = membership.upcoming
    if upcoming is not None:
        next_servers = join_numbers(validator.server for validator in upcoming.validators)
        lines.append(f"epoch {upcoming.epoch} begins with block {upcoming.first_height:,}: servers {next_servers}")
    for proposal in membership.proposed:
        next_servers = join_numbers(validator.server for validator in proposal.validators)
        approvers = join_numbers(proposal.approved_by)
        lines.append(f"servers {next_servers}: approved by {approvers}; {membership.quorum} approvals are needed")
    # Without an endpoint, a validator's peers link to it at the address that they were started with.
    rows = [(member.server, member.address, member.endpoint or "as at the start") for member in membership.validators]
    return CommandResult(membership, *lines, build_table("validators", "server | signer | links", rows))


def app_commands(app: typer.Typer) -> None:
    app.add_typer(consortium_app, name="consortium")
