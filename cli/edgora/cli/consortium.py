"""`edgora consortium`: what all servers decide together."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from edgora.cli.options import LOCAL_NODES
from edgora.cli.output import Answer, grid, progress, verb

if TYPE_CHECKING:
    from edgora.deploy.membership import Validators

__all__ = ["app_commands"]

consortium_app = typer.Typer(help="Decide together with the other servers.", no_args_is_help=True)


@consortium_app.command("upgrade")
@verb("node")
def consortium_upgrade(
    home: Annotated[
        Path | None, typer.Option("--home", help="A node's own folder: approve the newest rules for this node.")
    ] = None,
    from_height: Annotated[int, typer.Option("--from", min=0, help="Let the approval count from this block on.")] = 0,
    node: Annotated[str, typer.Option("--node", help="Without --home: URL of a node to ask.")] = LOCAL_NODES[0],
) -> Answer:
    """Show which version of the rules holds and who has approved the newest one; with --home, approve it.

    Once a quorum has approved, the newest version holds a few blocks later. First install this release on every node.
    """
    from edgora.deploy.upgrade import approve, rules_status

    found = rules_status(node) if home is None else approve(home, from_height)
    said = [f"version {found.version} of the rules holds"]
    if found.upcoming is not None:
        said.append(f"version {found.upcoming.version} holds from block {found.upcoming.height:,} on")
    elif found.version < found.newest:
        said.append(f"version {found.newest} needs approval by {found.quorum} validators. {found.changes}")
    rows = [(n.server, n.release or "no answer", n.knows or "-", n.approved or "-") for n in found.nodes]
    return Answer(found, *said, grid("nodes", "server | release | knows version | has approved", rows))


@consortium_app.command("members")
@verb("node")
def consortium_members(
    node: Annotated[str, typer.Option("--node", help="URL of a node to ask.")] = LOCAL_NODES[0],
) -> Answer:
    """Show the validators, a change of them that is decided, and who has approved which other one."""
    from edgora.deploy.membership import validators

    return _members(validators(node))


_Home = Annotated[Path, typer.Option("--home", help="The folder of your own node, a validator: it approves.")]
_Document = typer.Argument(
    metavar="MEMBER.json", help="What `edgora keys new` wrote; - for stdin. Its node runs and is registered."
)


@consortium_app.command("add")
@verb("node")
def consortium_add(member: Annotated[list[Path], _Document], home: _Home) -> Answer:
    """Approve further validators. They join once a quorum has approved the same ones."""
    return _approved(home, member, [])


@consortium_app.command("remove")
@verb("node")
def consortium_remove(
    server: Annotated[list[int], typer.Argument(metavar="SERVER", min=0, help="Its number.")], home: _Home
) -> Answer:
    """Approve that validators leave. They do once a quorum has approved the same."""
    return _approved(home, [], server)


@consortium_app.command("rotate")
@verb("node")
def consortium_rotate(
    old: Annotated[int, typer.Argument(metavar="OLD", min=0, help="Number of the server that leaves.")],
    member: Annotated[Path, _Document],
    home: _Home,
) -> Answer:
    """Approve that a validator leaves and another one takes its place: a new machine, or new keys."""
    return _approved(home, [member], [old])


@consortium_app.command("reward")
@verb("node")
def consortium_reward(
    amount: Annotated[str, typer.Argument(metavar="AMOUNT", help="What all rewards ever may take, such as 2.5ether.")],
    homes: Annotated[
        Path, typer.Option("--homes", help="The folder with deployer/deployer.key, as `edgora genesis` made it.")
    ],
    node: Annotated[str, typer.Option("--node", help="URL of a node.")] = LOCAL_NODES[0],
) -> Answer:
    """Reward who publishes batches, in a consortium with work rounds.

    The money is the deposit of the deployer's address: `edgora wallet deposit --for ADDRESS` adds to it.
    """
    from edgora.deploy.approvals import file_pool
    from edgora.wire.coins import ether, wei_of

    wei = wei_of(amount, "amount")
    file_pool(homes, node, wei)
    return Answer({"cap": str(wei)}, f"rewards may take {ether(wei)} in all")


def _approved(home: Path, joining: Iterable[Path], leaving: Sequence[int]) -> Answer:
    from edgora.deploy.members import read_member
    from edgora.deploy.membership import approve

    documents = [read_member(path) for path in joining]
    with progress.status("approving, once the contract and a quorum know the new server"):
        return _members(approve(home, documents, leaving))


def _members(found: "Validators") -> Answer:
    def named(servers: Iterable[int]) -> str:
        return ", ".join(map(str, servers))

    said = [f"epoch {found.epoch}: {len(found.validators)} validators, {found.quorum} of them decide"]
    if found.upcoming is not None:
        then = named(validator.server for validator in found.upcoming.validators)
        said.append(f"epoch {found.upcoming.epoch} begins with block {found.upcoming.first_height:,}: servers {then}")
    for proposal in found.proposed:
        then = named(validator.server for validator in proposal.validators)
        said.append(f"servers {then}: approved by {named(proposal.approved_by)}; {found.quorum} have to")
    rows = [(member.server, member.address, member.endpoint or "as at the start") for member in found.validators]
    return Answer(found, *said, grid("validators", "server | signer | links", rows))


def app_commands(app: typer.Typer) -> None:
    app.add_typer(consortium_app, name="consortium")
