"""What the servers offer to a script, as far as the gateway's client has listed it."""

from collections.abc import Mapping

from edgora.client import AsyncClient
from edgora.gateway.scripts.imports import check_imports, fix_for_import
from edgora.gateway.scripts.source import Script
from edgora.wire.tasks.environments import approved_environments


async def check_script(client: AsyncClient, script: Script, files: list[str], runtime: str) -> None:
    """Raise Refused if an upload is sure to fail in `runtime`. `files` are the names of those that it is given."""
    if not script.first_imports:
        return
    await client.most_fuel()  # this has the client list the servers, unless it just has
    check_imports(script, files, runtime, approved_environments(_engines(client)))


def fix_for_failure(client: AsyncClient, stderr: str, runtime: str) -> str:
    """Return the fix for a script that has run and failed, or "" if none is known."""
    return fix_for_import(stderr, runtime, approved_environments(_engines(client)))


def _engines(client: AsyncClient) -> Mapping[str, str]:
    listing = client.session.listing
    return {} if listing is None else {each.name: each.engine for each in listing.info.runtimes if each.engine}
