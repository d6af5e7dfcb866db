"""The comparison of a run folder with the scenario and the contract that its user has now.

The folder's scenario is the one in force, and every service follows it. An edit goes into it unless it would change
the genesis document. The preferred policies are the exception, because a quorum can vote for others.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from edgora.adapters.chain.chain_deploy import read_deployment
from edgora.contracts import expected_code, regions
from edgora.contracts.sources import stale_contracts
from edgora.deploy.scenario import Scenario, load
from edgora.deploy.scenario.effects import unused_keys
from edgora.deploy.scenario.preference import check_policy_names, founders_preference, preference_of
from edgora.deploy.setup.run_folder import flat_settings, list_settings, read_genesis, read_scenario
from edgora.deploy.setup.stakes import required_stake_gwei
from edgora.foundation.decoding import prepared
from edgora.wire.chain.region import region_code
from edgora.wire.consortium.genesis import Genesis, RegionGenesis
from edgora.wire.encoding.hashing import keccak

_SERVERS = ("servers", "paced")
_TASKS = ("workloads", "groups", "device", "city", "fleet", "platform", "enforce")
"""Some edits of these two groups of keys change what the genesis document has derived from them."""


@dataclass(frozen=True, slots=True)
class Edits:
    """The outcome of a comparison."""

    scenario: Scenario
    """The stored scenario, with every edit that can take effect."""
    applied: list[str]
    """Sentences on those, if there are any."""
    pending: list[str]
    """Sentences on what is not in force, with the command that applies it."""


def compare(folder: Path, wanted: Scenario, new_consortium: str) -> Edits:
    """Compare a folder with a scenario of the same consortium, and with the contract's code. Nothing is written.

    `new_consortium` tells the user of this kind of platform how to found one.
    """
    genesis, stored, wanted = read_genesis(folder), read_scenario(folder).public(), wanted.public()
    wanted = replace(wanted, ports=replace(wanted.ports, api=stored.ports.api, api_step=stored.ports.api_step))
    edited = _with_possible_edits(stored, wanted)
    if edited != stored:  # what an earlier release has stored still starts
        check_policy_names(edited)
    taken, kept = list_settings(edited, unlike=stored), list_settings(edited, unlike=wanted)
    pending = [f"the ledger goes on with what it was founded with: {kept}"] if kept else []
    has_new_policies = preference_of(edited) != founders_preference(genesis)
    if has_new_policies and genesis.market.solve_ms < (solve_ms := edited.market_params().solve_ms):
        pending.append(f"a policy gets the {genesis.market.solve_ms} ms of the first start for a round, not {solve_ms}")
    pending += _contract_differences(folder, genesis)
    if pending:
        pending.append(f"only a new consortium can change that: {new_consortium}")
    applied = [f"edits take effect: {taken}"] if taken else []
    applied += [f"but {line}" for line in unused_keys(edited, "live") if line not in unused_keys(stored, "live")]
    if edited.max_fine_ask > stored.max_fine_ask and (stake := required_stake_gwei(edited)) > genesis.min_stake_gwei:
        applied.append(f"the least stake stays {genesis.min_stake_gwei:,} gwei, where these asks would set {stake:,}")
    return Edits(edited, applied, pending)


def with_settings(stored: Scenario, settings: Sequence[str]) -> Scenario:
    """Return a stored scenario with what `--set` changes in the default one. Its other keys stay."""
    given = load(None, settings)
    values, defaults = flat_settings(given), flat_settings(Scenario())
    named = {setting.partition("=")[0] for setting in settings}
    named |= {key for key, value in values.items() if value != defaults.get(key)}
    return msgspec.convert(_merged(msgspec.to_builtins(stored), msgspec.to_builtins(given), named), prepared(Scenario))


def _merged(old: Any, new: Any, keys: Collection[str]) -> Any:
    """Return `old` with what `new` has at these dotted keys. A list is replaced whole."""
    if "" in keys or not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    merged = dict(old)
    for name, value in new.items():
        if below := [key.partition(".")[2] for key in keys if key.partition(".")[0] == name]:
            merged[name] = _merged(old.get(name), value, below)
    return merged


def _with_possible_edits(stored: Scenario, wanted: Scenario) -> Scenario:
    work = stored.work
    if work is not None and wanted.work is not None:
        work = _with_voted_keys(work, wanted.work)
    edited = replace(
        wanted, consensus=stored.consensus, market=_with_voted_keys(stored.market, wanted.market), work=work
    )
    for kept in ((), _SERVERS, _TASKS, _SERVERS + _TASKS):
        candidate = replace(edited, **{name: getattr(stored, name) for name in kept})
        if _founding_terms(replace(candidate, policy=stored.policy, market=stored.market)) == _founding_terms(stored):
            return candidate
    return stored


def _with_voted_keys(stored: dict[str, int | str], wanted: dict[str, int | str]) -> dict[str, int | str]:
    voted = ("prefer", "floor_bps")
    return {key: stored[key] for key in stored if key not in voted} | {
        key: wanted[key] for key in voted if key in wanted
    }


def _founding_terms(scenario: Scenario) -> object:
    return scenario.market_params(), scenario.consensus_params()


def _contract_differences(folder: Path, genesis: Genesis) -> list[str]:
    if not (folder / "deployment.json").exists():
        return []
    if isinstance(genesis, RegionGenesis):
        name, code = "Regions", region_code(genesis.regions, genesis.contract_parameters) + regions().runtime
    else:
        name, code = "Settlement", expected_code(genesis.contract_parameters, genesis.chain_id, genesis.deployer)
    kept = "the chain goes on with the contract of the first start"
    if name in stale_contracts():
        return [f"{kept}; its sources are edited, and `edgora gas` compiles them"]
    is_same = read_deployment(folder / "deployment.json").code_hash == f"0x{keccak(code).hex()}"
    return [] if is_same else [f"{kept}, whose code is not that of today's sources"]
