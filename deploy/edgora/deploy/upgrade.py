"""Switching a consortium to newer rules (ledger.md 13): how it stands, and the approval of one node."""

from collections.abc import Sequence
from pathlib import Path

import httpx2
import msgspec

from edgora.deploy.approvals import TIMEOUT_S, ask, file_approval
from edgora.deploy.run_folder import read_endpoint
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, Refused
from edgora.wire.ledger import Upgrade
from edgora.wire.versions import NEWEST, VERSIONS

__all__ = ["NodeRules", "RulesStatus", "approve", "rules_status"]


class NodeRules(msgspec.Struct, frozen=True):
    """What one node says of itself."""

    server: int
    url: str
    release: str
    """Empty if the node does not answer."""
    knows: int
    """The newest version of the rules that its release knows; 0 if the node does not answer."""
    approved: int | None
    """The version that its validator has approved, if no quorum has yet."""


class RulesStatus(msgspec.Struct, frozen=True):
    """How a consortium stands to its rules."""

    version: int
    """That holds for the next block."""
    upcoming: rest.Upgrade | None
    """What a quorum has approved and does not hold yet."""
    newest: int
    changes: str
    """What the newest version changes."""
    quorum: int
    nodes: Sequence[NodeRules]


def rules_status(url: str) -> RulesStatus:
    """Ask this node for the rules, and every other one which it knows."""
    with httpx2.Client(timeout=TIMEOUT_S) as http:
        own = ask(http, f"{url}/v1/info", rest.Info)
        servers = ask(http, f"{url}/v1/servers", rest.ServerList)
        urls = {server.id: server.keys.network_url for server in servers.items if server.keys is not None}
        found = {own.server: own}
        for number in urls.keys() - found.keys():
            try:
                found[number] = ask(http, f"{urls[number]}/v1/info", rest.Info)
            except EdgoraError:
                continue
    rules = own.rules or rest.Rules(version=1, newest=1, upcoming=None, approvals=[])
    return RulesStatus(
        rules.version,
        rules.upcoming,
        NEWEST,
        VERSIONS[NEWEST],
        own.quorum,
        [_node(number, urls.get(number, ""), found.get(number), rules) for number in _validators(own)],
    )


def _validators(info: rest.Info) -> Sequence[int]:
    """Server ids. A release that does not tell them has the founders alone."""
    if info.membership is None:
        return range(len(info.validators))
    return [validator.server for validator in info.membership.validators]


def _node(number: int, url: str, info: rest.Info | None, rules: rest.Rules) -> NodeRules:
    knows = 0 if info is None else 1 if info.rules is None else info.rules.newest
    approved = next((approval.version for approval in rules.approvals if approval.server == number), None)
    return NodeRules(number, url, info.version if info else "", knows, approved)


def approve(home: Path, from_height: int = 0) -> RulesStatus:
    """File a node's approval of the newest rules, which counts from a height on. Returns how things stand then.

    Raises Refused while a node runs a release that does not know them.
    """
    url = read_endpoint(home).network_url
    found = rules_status(url)
    if (found.upcoming.version if found.upcoming else found.version) >= NEWEST:
        return found
    behind = [str(node.server) for node in found.nodes if node.release and node.knows < NEWEST]
    if behind:
        raise Refused(
            f"node {', '.join(behind)} runs a release that does not know version {NEWEST} of the rules",
            field="nodes",
            fix="install this release on every node first",
        )
    file_approval(home, Upgrade(NEWEST, from_height))
    return rules_status(url)
