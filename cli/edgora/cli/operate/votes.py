"""`edgora consortium sellers` and `prefer`: who may sell, and which policies decide."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from edgora.cli.local_defaults import IfNeeded, announced
from edgora.cli.options import LOCAL_NODES
from edgora.cli.output import CommandResult, build_table, cli_command
from edgora.wire.errors import Refused
from edgora.wire.urls import base_url

if TYPE_CHECKING:
    from edgora.wire import rest


_Home = Annotated[Path | None, typer.Option("--home", help="Your validator's folder. It signs the vote.")]
_Node = Annotated[str, typer.Option("--node", callback=base_url, help="Without --home: URL of a node to ask.")]


@cli_command(needs_extra="node")
def consortium_sellers(
    approve: Annotated[
        list[str] | None,
        typer.Option(metavar="WHO", help="Vote to let WHO sell: a server's number, a wallet's address, or `anybody`."),
    ] = None,
    remove: Annotated[
        list[str] | None,
        typer.Option(metavar="WHO", help="Vote to remove a non-validator, or the approval of a wallet or `anybody`."),
    ] = None,
    home: _Home = None,
    node: _Node = IfNeeded(LOCAL_NODES[0]),
) -> CommandResult:
    """Show who may sell, or vote on it.

    A quorum of equal votes decides. A wallet stands for all servers that have joined with its key file. While `anybody`
    is approved, the consortium is open. A server that was removed by its number stays out in either case, and keeps its
    stake and its pay.
    """
    from edgora.deploy.operate.votes import OPEN_NOTICE, parse_permits, vote_on_sellers

    votes = parse_permits(approve or (), remove or ())
    decided = vote_on_sellers(_voter(home), votes) if votes else _fetch(home, node)
    rows = [_row("anybody", decided.anybody), *(_row(permit.wallet, permit) for permit in decided.wallets)]
    for seller in decided.sellers:
        by_number = {True: ", approved", False: ", removed", None: ""}[seller.decision]
        rows.append(_row(f"server {seller.server}", seller, by_number, seller.wallet or "-"))
    state = OPEN_NOTICE if decided.anybody.allowed else "only approved sellers may sell"
    table = build_table("sellers", "who | may sell | key signed by | votes for | votes against", rows)
    return CommandResult(decided, f"{state}; a change needs {decided.quorum} votes", table)


@cli_command(needs_extra="node")
def consortium_prefer(
    policy: Annotated[
        str | None, typer.Argument(metavar="POLICY", help='Vote for this policy in rounds of tasks; "" for none.')
    ] = None,
    floor_bps: Annotated[
        int | None,
        typer.Option(
            min=0,
            max=10_000,
            help="Least value of a plan, in 1/10,000 of greedy's. Default with POLICY: 0, so that it decides alone.",
        ),
    ] = None,
    grants: Annotated[
        str | None, typer.Option(metavar="POLICY", help='Vote for this policy in work rounds; "" for none.')
    ] = None,
    home: _Home = None,
    node: _Node = IfNeeded(LOCAL_NODES[0]),
) -> CommandResult:
    """Show the preferred policies, or vote for others.

    A quorum of equal votes decides, and the validators' allocators follow within seconds. They load a policy of your
    own only if their scenario names it. One that cannot run a policy says so in its log.
    """
    from edgora.deploy.operate.votes import vote_on_preference

    is_vote = any(given is not None for given in (policy, floor_bps, grants))
    decided = vote_on_preference(_voter(home), policy, floor_bps, grants) if is_vote else _fetch(home, node)
    listed = {"in force": decided.preference}
    listed |= {f"vote of server {server}": vote for server, vote in decided.preference_votes.items()}
    rows = [(name, each.policy or "-", each.floor_bps, each.grants_policy or "-") for name, each in listed.items()]
    table = build_table("preferred policies", "preference | tasks | floor_bps | grants", rows)
    return CommandResult(decided, f"a change needs {decided.quorum} equal votes", table)


def _voter(home: Path | None) -> Path:
    if home is None:
        raise Refused("this is a vote, which a validator must sign", field="home", fix="add --home FOLDER")
    return home


def _fetch(home: Path | None, node: str) -> "rest.Consortium":
    from edgora.deploy.operate.votes import fetch_decisions
    from edgora.deploy.setup.run_folder import read_endpoint

    return fetch_decisions(announced(node) if home is None else read_endpoint(home).network_url)


def _row(who: str, permit: "rest.Permit", remark: str = "", wallet: str = "-") -> tuple[str, ...]:
    votes = (", ".join(map(str, voters)) or "-" for voters in (permit.votes_for, permit.votes_against))
    return (who, ("yes" if permit.allowed else "no") + remark, wallet, *votes)
