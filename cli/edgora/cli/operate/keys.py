"""`edgora keys`: a member generates its node's keys on its own machine, and signs the genesis document."""

from pathlib import Path
from typing import Annotated

import typer

from edgora.cli.operate.operations import CheckedRpc, check_and_list_needs
from edgora.cli.options import RunFolder
from edgora.cli.output import CommandResult, build_table, cli_command
from edgora.wire.errors import Refused

__all__ = ["app_commands"]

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

    Give member.json to the other members: it holds the node's public keys and addresses. The secret keys stay in
    --home.
    """
    from edgora.deploy.setup.addresses import check_publishable
    from edgora.deploy.setup.founding import generate_member
    from edgora.deploy.setup.run_folder import Endpoint

    check_publishable(url, public_url)
    if share is not None and (share.exists() or not share.parent.is_dir()):
        detail = f"{share} exists already" if share.exists() else f"{share.parent} is not a folder"
        raise Refused(detail, field="share", fix="name a new file in the folder that the members share")
    member = generate_member(home, Endpoint(url, public_url or url), links)
    if share is not None:
        share.write_bytes((home / "member.json").read_bytes())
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

    key_id = rotate_sealing_key(home).public.kid
    return CommandResult(
        {"sealing_key": key_id, "home": str(home)}, f"new sealing key {key_id} in {home}; restart the node"
    )


@keys_app.command("sign")
@cli_command(needs_extra="node")
def keys_sign(
    folder: RunFolder = Path("genesis"),
    home: Annotated[
        Path | None,
        typer.Option(
            "--home", help="Your node's folder. If given, sign as this member. Default: only show who has signed."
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
