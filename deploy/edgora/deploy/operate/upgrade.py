"""Switching a consortium to newer rules (ledger.md 13): query the status, and approve the switch as one node.

"Rules" are what the ledger does with a transaction. They have a version of their own; a release of the software knows
all versions up to some newest one.
"""

from collections.abc import Sequence
from pathlib import Path

import msgspec

from edgora.deploy.operate.approvals import TIMEOUT_S, request_json, submit_approval
from edgora.deploy.setup.run_folder import read_endpoint
from edgora.outbound.clients import http_client
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.ledger.blocks import Upgrade
from edgora.wire.versions import NEWEST_VERSION, VERSIONS


class NodeRules(msgspec.Struct, frozen=True):
    """One node's release, and the versions of the rules that it supports and has approved."""

    server: int
    url: str
    release: str
    """The node's software version; empty if the node does not answer."""
    knows: int
    """The newest version of the rules that its release knows; 0 if the node does not answer."""
    approved: int | None
    """The version that this validator has approved, as long as that version lacks a quorum."""


class RulesStatus(msgspec.Struct, frozen=True):
    """The rules version of a consortium, and the progress of an upgrade."""

    version: int
    """The version in force for the next block."""
    upcoming: rest.Upgrade | None
    """The upgrade that a quorum has approved but that is not yet in force."""
    newest: int
    """The newest version that the local release knows."""
    changes: str
    """What the newest version changes."""
    quorum: int
    nodes: Sequence[NodeRules]


def fetch_rules_status(url: str) -> RulesStatus:
    """Fetch the rules in force from the node at `url`, and ask every other node which version it supports."""
    with http_client(timeout=TIMEOUT_S) as http:
        info = request_json(http, f"{url}/v1/info", rest.Info)
        servers = request_json(http, f"{url}/v1/servers", rest.ServerList)
        urls = {server.id: server.keys.network_url for server in servers.items if server.keys is not None}
        infos = {info.server: info}
        for number in urls.keys() - infos.keys():
            try:
                infos[number] = request_json(http, f"{urls[number]}/v1/info", rest.Info)
            except EdgoraError:  # the node is then listed as not answering
                continue
    rules, validators = info.rules, [validator.server for validator in info.membership.validators]
    return RulesStatus(
        version=rules.version,
        upcoming=rules.upcoming,
        newest=NEWEST_VERSION,
        changes=VERSIONS[NEWEST_VERSION],
        quorum=info.quorum,
        nodes=[_node_rules(number, urls.get(number, ""), infos.get(number), rules) for number in validators],
    )


def _node_rules(number: int, url: str, info: rest.Info | None, rules: rest.Rules) -> NodeRules:
    approved = next((approval.version for approval in rules.approvals if approval.server == number), None)
    return NodeRules(number, url, info.version if info else "", info.rules.newest if info else 0, approved)


def approve(home: Path, from_height: int = 0) -> RulesStatus:
    """Approve the newest rules as the node whose folder is `home`. Return the status afterwards.

    The approval counts from block `from_height` onwards. Raises Refused if a reachable validator runs a release that
    does not know these rules.
    """
    url = read_endpoint(home).network_url
    status = fetch_rules_status(url)
    decided_version = status.upcoming.version if status.upcoming else status.version
    if decided_version >= NEWEST_VERSION:
        return status
    outdated = [str(node.server) for node in status.nodes if node.release and node.knows < NEWEST_VERSION]
    if outdated:
        raise Refused(
            f"node {', '.join(outdated)} runs a release that does not know version {NEWEST_VERSION} of the rules",
            field="nodes",
            fix="install this release on every node first",
        )
    submit_approval(home, Upgrade(NEWEST_VERSION, from_height))
    return fetch_rules_status(url)
