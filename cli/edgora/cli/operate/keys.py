"""`edgora keys`: a member generates its node's keys on its own machine, and signs the genesis document."""

import os
import time
from pathlib import Path
from typing import Annotated

import typer

from edgora.cli.operate.operations import CheckedRpc, check_and_list_needs
from edgora.cli.options import RunFolder
from edgora.cli.output import CommandResult, build_table, cli_command
from edgora.wire.errors import Refused

keys_app = typer.Typer(help="Generate your node's keys, and sign the genesis document.", no_args_is_help=True)


@keys_app.command("new")
@cli_command(needs_extra="node")
def keys_new(
    home: Annotated[Path, typer.Option("--home", help="The node's own folder, which must not contain keys yet.")],
    url: Annotated[str, typer.Option("--url", help="URL at which the other nodes reach this node's REST API.")],
    links: Annotated[
        str,
        typer.Option(
            "--links",
            help="host:port at which the other nodes reach this node's peer link. Default: port 7000 on the host of "
            "--url.",
        ),
    ] = "",
    public_url: Annotated[
        str, typer.Option("--public-url", help="Public URL of the node's REST API. Default: --url.")
    ] = "",
    share: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Also write member.json to this new file, for the others.")
    ] = None,
) -> CommandResult:
    """Generate a node's keys, and write its member.json.

    Give member.json to the other operators: it holds the node's public keys and addresses. The secret keys stay in
    --home.
    """
    from edgora.deploy.setup.addresses import check_publishable
    from edgora.deploy.setup.founding import generate_member
    from edgora.deploy.setup.run_folder import Endpoint
    from edgora.node.host.owners import as_owner_of, write_public

    check_publishable(url, public_url)
    if share is not None and (share.exists() or not share.parent.is_dir()):
        detail = f"{share} exists already" if share.exists() else f"{share.parent} is not a folder"
        raise Refused(detail, field="share", fix="name a new file in the folder that the members share")
    if share is not None and not os.access(share.parent, os.W_OK):  # before there are keys, which block a retry
        raise Refused(f"you may not write to {share.parent}", field="share", fix="have it opened to all members")
    with as_owner_of(home):
        member = generate_member(home, Endpoint(url, public_url or url), links)
    if share is not None:
        write_public(share, (home / "member.json").read_bytes())
    document = {"signer": "0x" + member.signer.hex(), "document": str(home / "member.json")}
    return CommandResult(
        document, f"keys of 0x{member.signer.hex()} in {home}; hand out {share or home / 'member.json'}"
    )


@keys_app.command("rotate")
@cli_command(needs_extra="node")
def keys_rotate(home: Annotated[Path, typer.Option("--home", help="The node's own folder.")]) -> CommandResult:
    """Replace the sealing key, with which clients encrypt task inputs.

    Restart the node afterwards, so that it gets the new key certified. Clients accept the new key based on that
    certificate. The old key is kept, because earlier tasks are encrypted with it.
    """
    from edgora.deploy.setup.run_folder import rotate_sealing_key
    from edgora.node.host.owners import as_owner_of

    with as_owner_of(home):
        key_id = rotate_sealing_key(home).public.kid
    return CommandResult(
        {"sealing_key": key_id, "home": str(home)}, f"new sealing key {key_id} in {home}; restart the node"
    )


@keys_app.command("move")
@cli_command(needs_extra="node")
def keys_move(
    home: Annotated[Path, typer.Option("--home", help="The node's own folder.")],
    url: Annotated[str, typer.Option("--url", help="New URL at which the other nodes reach this node's REST API.")],
    links: Annotated[
        str, typer.Option("--links", help="New host:port of its peer link. Default: it follows the host of --url.")
    ] = "",
    public_url: Annotated[
        str, typer.Option("--public-url", help="New public URL. Default: --url, unless the two differed before.")
    ] = "",
) -> CommandResult:
    """Give a node a new host name or new ports.

    Restart the node afterwards. It tells the other nodes and the contract, and keeps its keys, stake and vote.
    """
    from edgora.deploy.setup.founding import move_member
    from edgora.node.host.owners import as_owner_of

    with as_owner_of(home):
        endpoint, links = move_member(home, url, public_url, links, time.time_ns() // 1_000_000)
    link_text = f"its link is at {links}" if links else "its link stays where it is, unless you give --links"
    return CommandResult(
        {"home": str(home), "url": url, "public_url": endpoint.public_url, "links": links or None},
        f"servers reach the node at {url}, and users at {endpoint.public_url}; {link_text}",
        "restart the node. If another wallet owns the server, that wallet must also run `edgora server meta`",
    )


@keys_app.command("sign")
@cli_command(needs_extra="node")
def keys_sign(
    folder: RunFolder = Path("genesis"),
    home: Annotated[
        Path | None,
        typer.Option(
            "--home", help="Your node's folder. If given, sign as this validator. Default: only show who has signed."
        ),
    ] = None,
    rpc: CheckedRpc = "",
) -> CommandResult:
    """Sign a genesis document, or show who has signed it.

    This applies to a genesis document that was created from member.json files. Read genesis.json in --folder first: by
    signing, you agree to everything in it.
    """
    from edgora.deploy.setup.founding import read_signatures, sign_genesis
    from edgora.deploy.setup.funds import describe_needs
    from edgora.deploy.setup.run_folder import read_genesis

    needs = check_and_list_needs(rpc, read_genesis(folder))
    index = None if home is None else sign_genesis(home, folder)
    signatures = read_signatures(folder)
    rows = [
        (i, "0x" + address.hex(), "yes" if agreed else "no")
        for i, (address, agreed) in enumerate(zip(signatures.genesis.addresses, signatures.has_signed, strict=True))
    ]
    lines = [f"consortium 0x{signatures.genesis.id.hex()}"]
    if index is not None:
        lines.append(f"signed for member {index}: hand out {folder / 'agreed' / f'{index}.txt'}")
    document = {"genesis_id": "0x" + signatures.genesis.id.hex(), "member": index, "agreed": signatures.has_signed}
    table = build_table("members", "number | signer | has signed", rows)
    return CommandResult({**document, "needs": needs}, *lines, table, *describe_needs(needs))


def app_commands(app: typer.Typer) -> None:
    app.add_typer(keys_app, name="keys")
