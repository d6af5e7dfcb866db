"""`edgora pins`: trust on first use.

A pin records the consortium that a node belonged to when the user first contacted it. The client refuses a node that
later names a different consortium. Nodes on this machine are exempt: their pin is updated instead.
"""

from typing import Annotated

import typer

from edgora.cli.output import CommandResult, build_table, cli_command
from edgora.client.tools import Pins, is_loopback_url, pin_name
from edgora.wire.errors import NotFound, Refused

pins_app = typer.Typer(help="List and forget the consortia that you trust.", no_args_is_help=True)


@pins_app.command("list")
@cli_command()
def pins_list() -> CommandResult:
    """List the nodes that you have used, and the consortium pinned for each."""
    # A binding pin is enforced: the node is refused if it names another consortium.
    # The table's last column says what happens to that other consortium.
    pins = [
        {"node": node, "genesis_id": pin, "binding": not is_loopback_url(node)}
        for node, pin in Pins().genesis_ids.items()
    ]
    rows = [(pin["node"], pin["genesis_id"], "refused" if pin["binding"] else "taken: this machine") for pin in pins]
    return CommandResult({"pins": pins}, build_table("pins", "node | consortium | another one is", rows))


@pins_app.command("forget")
@cli_command()
def pins_forget(
    node: Annotated[list[str] | None, typer.Argument(help="URL of a node, as `edgora pins list` shows it.")] = None,
    everything: Annotated[bool, typer.Option("--all", help="Forget all pins.")] = False,
) -> CommandResult:
    """Forget a node's pin, and trust the next consortium that the node names."""
    pins = Pins()
    if everything == bool(node):  # both or neither
        raise Refused("name a node or give --all", field="node", fix="`edgora pins list` shows them")
    forgotten = [pin_name(url) for url in node or pins.genesis_ids]
    documents = {genesis.id: genesis for url in forgotten if (genesis := pins.genesis_of(url)) is not None}.values()
    for url in forgotten:
        if pins.genesis_ids.pop(url, None) is None:
            raise NotFound(f"{url} has no pin", field="node", fix="`edgora pins list` shows them")
    pins.write()
    # The pin was the user's link to the contract, and a deposit may still be there.
    contracts = [{"address": f"0x{one.market_address.hex()}", "chain_id": one.chain_id} for one in documents]
    ways_out = [
        f"a deposit on chain {one['chain_id']} stays yours: edgora wallet exit --contract {one['address']} --rpc URL"
        for one in contracts
    ]
    summary = f"forgotten: {', '.join(forgotten) or 'nothing'}"
    return CommandResult({"forgotten": forgotten, "contracts": contracts}, summary, *ways_out)


def app_commands(app: typer.Typer) -> None:
    app.add_typer(pins_app, name="pins")
