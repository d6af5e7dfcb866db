"""Joins a scenario's phones and workloads with the servers and rules of a platform that is already running."""

from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from functools import reduce
from typing import Any

import msgspec
from msgspec.structs import replace

from edgora.deploy.scenario import Scenario
from edgora.deploy.scenario.effects import set_keys
from edgora.deploy.scenario.tables import Server
from edgora.ue.plan import Refunds
from edgora.wire import rest
from edgora.wire.consortium.genesis import Genesis, work_params
from edgora.wire.errors import Refused
from edgora.wire.units import FINE_PER_WHOLE

_OWN_KEYS = "name seed fleet.* city.* workloads* groups* device.* chaos.* virtual.processor_speed servers.*.compute_w servers.*.radio"
"""The keys of the phones, and of the model of their radio and energy. All others describe a platform."""
_UNUSED_KEYS = "ports.* faults.allowed chain.kind chain.rpc_url models virtual.*"
"""A file may have these for `edgora up`, or for virtual time. They change no figure."""


def on_platform(
    scenario: Scenario, given: Sequence[str], genesis: Genesis, servers: Sequence[rest.Server], cells: Sequence[int]
) -> Scenario:
    """Return the scenario with the platform's servers. Phones connect to `cells`. `given` are the settings' keys.

    Raises Refused for a key that describes a platform, unless the running one is known to have that value.
    """
    told = _told(genesis, servers)
    for key in dict.fromkeys((*set_keys(scenario), *given)):
        is_unneeded = key not in given and _matches(key, _UNUSED_KEYS)
        if is_unneeded or (_matches(key, _OWN_KEYS) and not (key == "fleet.allocation" and scenario.fleet.allocation)):
            continue
        fix = "leave the key out, and start the platform as you want it; or leave --node out"
        if key not in told:
            raise Refused(f"{key} needs a platform that the experiment starts itself", field=key, fix=fix)
        stated = len(scenario.servers) if key == "servers" else reduce(_part, key.split("."), scenario)
        if stated != told[key]:
            raise Refused(f"{key} is {stated!r}, and the running platform has {told[key]!r}", field=key, fix=fix)
    tables = []
    for index in range(1 + max(server.id for server in servers)):
        table = scenario.servers[index] if index < len(scenario.servers) else Server()
        prefix = f"servers.{index}."
        terms = {name: told[prefix + name] for name in ("ask", "forward", "x_m", "y_m") if prefix + name in told}
        tables.append(replace(table, **terms, radio=table.radio and index in cells))
    return replace(
        scenario,
        servers=tuple(tables),
        consortium=replace(scenario.consortium, nodes=len(tables)),
        policy=genesis.market.prefer if not genesis.market.floor_bps else "",
        plan=Refunds(cancelled=0, expired=0),
    )


def _matches(key: str, patterns: str) -> bool:
    return any(fnmatchcase(key, pattern) for pattern in patterns.split())


def _part(table: Any, name: str) -> Any:
    if isinstance(table, Mapping):
        return table[name]
    return table[int(name)] if name.isdecimal() else getattr(table, name)


def _told(genesis: Genesis, servers: Sequence[rest.Server]) -> dict[str, Any]:
    """Return the values of a scenario's keys that a platform shows."""
    told: dict[str, Any] = {
        "policy": genesis.market.prefer,
        "servers": len(genesis.validators),  # their number; each of their keys is compared on its own
        "consortium.nodes": len(genesis.validators),
        "chain.chain_id": genesis.chain_id,
    }
    for table, params in (("market", genesis.market), ("consensus", genesis.consensus), ("work", work_params(genesis))):
        told |= {f"{table}.{name}": value for name, value in (msgspec.structs.asdict(params) if params else {}).items()}
    for server in servers:
        own: dict[str, Any] = dict(zip(("x_m", "y_m"), server.position_m or (), strict=False))
        if (advert := server.advert) is not None:
            own |= {name: getattr(advert, name) for name in ("speed", "capacity", "slots", "uplink")}
            ask = advert.terms.fine_ask / FINE_PER_WHOLE if advert.terms else advert.ask
            own |= {"ask": ask, "forward": int(advert.forward)}
        told |= {f"servers.{server.id}.{name}": value for name, value in own.items()}
    return told
