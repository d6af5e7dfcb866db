"""The work of compose's first service: it founds the consortium on new volumes, and applies edits on old ones."""

from collections.abc import Sequence
from pathlib import Path

from edgora.deploy.scenario import Scenario
from edgora.deploy.scenario.files import PENDING_EDITS
from edgora.deploy.setup.edits import compare
from edgora.deploy.setup.faucets import write_faucet_keys
from edgora.deploy.setup.run_folder import (
    Endpoint,
    check_identity,
    ensure_setup,
    read_deployer_key,
    read_endpoint,
    read_genesis,
    read_scenario,
    write_scenario,
)
from edgora.node.host.owners import write_public
from edgora.wire.errors import Refused

_NEW_CONSORTIUM = "`docker compose down --volumes` deletes this one with all its data; then `docker compose up`"


def prepare_volumes(
    scenario: Scenario, endpoints: Sequence[Endpoint], folder: Path, homes: Path, time_ms: int
) -> list[str]:
    """Return what the user should read. Raises Refused. A node whose volume is lost keeps no other from starting."""
    if not (folder / "genesis.bin").exists():
        ensure_setup(scenario, endpoints, folder, time_ms, homes)
    fix = f"undo that, or found a new consortium: {_NEW_CONSORTIUM}"
    check_identity(folder, read_scenario(folder), scenario, fix)
    for node, endpoint in enumerate(endpoints):
        home = homes / f"node{node}"
        if (home / "endpoint.json").exists() and (stored := read_endpoint(home)) != endpoint:
            detail = (
                f"node {node} is to be at {endpoint.public_url}, and the ledger has other URLs: {stored.public_url}"
            )
            raise Refused(detail, field=f"EDGORA_NODE{node}_PORT", fix=fix)
    genesis, edits = read_genesis(folder), compare(folder, scenario, _NEW_CONSORTIUM)
    write_faucet_keys(homes, read_deployer_key(homes, genesis), genesis)
    write_public(folder / PENDING_EDITS, "\n".join(edits.pending).encode())
    if edits.applied:
        write_scenario(folder, edits.scenario)
    return [*edits.applied, *edits.pending]
