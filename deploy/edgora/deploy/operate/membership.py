"""Changing the validators of a running consortium (ledger.md 13): query the status, and approve a change as one node.

A quorum of validators must approve exactly the same set. The new set is therefore derived deterministically, including
its order, from the current set and the requested change.
"""

import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec

from edgora.deploy.operate.approvals import TIMEOUT_S, request_json, submit_approval
from edgora.deploy.setup.run_folder import read_endpoint
from edgora.node.host.process import read_signing_key
from edgora.outbound.clients import http_client
from edgora.wire import rest
from edgora.wire.consortium.member_document import MemberDocument
from edgora.wire.errors import Refused
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.ledger.members import MIN_MEMBERS, Member, NextMembers

_JOIN_TIMEOUT_S = 60.0
"""How long to wait for joining nodes. A node registers at the contract in seconds; the ledger learns of it later."""


class ValidatorStatus(msgspec.Struct, frozen=True):
    """The current validators, and pending changes to them."""

    epoch: int
    quorum: int
    can_change: bool
    """Whether the rules in force allow the validators to change."""
    validators: Sequence[rest.Validator]
    upcoming: rest.NextValidators | None
    """The next set, if a quorum has approved one."""
    proposed: Sequence[rest.NextValidators]
    """The sets that have approvals, but not yet from a quorum."""


def fetch_validators(url: str) -> ValidatorStatus:
    """Fetch the validators from the node at `url`."""
    with http_client(timeout=TIMEOUT_S) as http:
        info = request_json(http, f"{url}/v1/info", rest.Info)
    membership = info.membership
    return ValidatorStatus(
        info.epoch, info.quorum, membership.can_change, membership.validators, membership.upcoming, membership.proposed
    )


def approve(home: Path, joining: Sequence[MemberDocument], leaving: Sequence[int]) -> ValidatorStatus:
    """Approve a change of validators as the node whose folder is `home`, and return the status afterwards.

    `leaving` holds server ids. Raises Refused if the node is not a validator or the change is not allowed.
    """
    url = read_endpoint(home).network_url
    key = read_signing_key(home / "signer.key", "home")
    status = fetch_validators(url)
    own_address = "0x" + key.address.hex()
    if own_address not in {validator.address for validator in status.validators}:
        raise Refused(
            f"the node of {home} ({own_address}) is not a validator now, so it approves nothing",
            field="home",
            fix="run this at a validator; `edgora consortium members` lists them",
        )
    server_ids = _wait_for_server_ids(url, joining)
    submit_approval(home, next_validators(status, server_ids, joining, leaving))
    return fetch_validators(url)


def _wait_for_server_ids(url: str, joining: Sequence[MemberDocument]) -> Mapping[str, int]:
    """Return the ledger's server ids by signer address. Waits up to `_JOIN_TIMEOUT_S` for `joining` to appear."""
    deadline = time.monotonic() + _JOIN_TIMEOUT_S
    with http_client(timeout=TIMEOUT_S) as http:
        while True:
            servers = request_json(http, f"{url}/v1/servers", rest.ServerList).items
            server_ids = {server.signer: server.id for server in servers}
            all_registered = all("0x" + member.signer.hex() in server_ids for member in joining)
            if all_registered or time.monotonic() > deadline:
                return server_ids
            time.sleep(1)


def next_validators(
    status: ValidatorStatus, registered: Mapping[str, int], joining: Sequence[MemberDocument], leaving: Sequence[int]
) -> NextMembers:
    """Compute the next validator set. Raises Refused if the change is not allowed.

    `registered` maps the nodes' signer addresses to their server ids on the ledger. Newcomers take the positions of
    leaving validators, in order of server id; any others are appended.
    """
    if status.upcoming is not None:
        raise Refused(
            f"the validators of epoch {status.upcoming.epoch} are decided already",
            field="epoch",
            fix=f"approve a further change after block {status.upcoming.first_height}, with which they begin",
        )
    present = {validator.server: _member(validator) for validator in status.validators}
    for server in leaving:
        if server not in present:
            server_ids = ", ".join(map(str, present))
            raise Refused(f"server {server} is not a validator", field="server", fix=f"give one of {server_ids}")
    newcomers = [_newcomer(document, status, registered) for document in joining]
    max_changes = max_faulty(len(present))  # f, the number of faulty validators that PBFT tolerates
    for action, count in (("join", len(newcomers)), ("leave", len(set(leaving)))):
        if count > max_changes:
            raise Refused(
                f"{count} validators would {action} at a time; of {len(present)} at most {max_changes} may",
                field=action,
                fix="make several changes, one after the other",
            )
    newcomers.sort(key=lambda member: member.server)
    next_members: list[Member] = []
    for server, member in present.items():
        if server not in leaving:
            next_members.append(member)
        elif newcomers:
            next_members.append(newcomers.pop(0))
    next_members += newcomers
    if len(next_members) < MIN_MEMBERS:
        raise Refused(
            f"{len(next_members)} validators would be left, and a consortium needs {MIN_MEMBERS}",
            field="leave",
            fix="let another one take the place: `edgora consortium rotate`",
        )
    return NextMembers(status.epoch + 1, tuple(next_members))


def _member(validator: rest.Validator) -> Member:
    return Member(_from_hex(validator.address), validator.server, _from_hex(validator.link_key), validator.endpoint)


def _newcomer(document: MemberDocument, status: ValidatorStatus, registered: Mapping[str, int]) -> Member:
    signer = "0x" + document.signer.hex()
    if signer in {validator.address for validator in status.validators}:
        raise Refused(f"{signer} is a validator already", field="member", fix="give the document of another node")
    if signer not in registered:
        raise Refused(
            f"{signer} is not registered at the contract, so it has no server id yet",
            field="member",
            fix="start its node with `edgora node run`, which registers it, and try again",
        )
    return Member(document.signer, registered[signer], document.link_key, document.links)


def _from_hex(text: str) -> bytes:
    return bytes.fromhex(text[2:])
