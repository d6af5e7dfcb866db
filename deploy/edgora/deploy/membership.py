"""Changing the validators of a running consortium (ledger.md 13): query the status, and approve a change as one node.

A quorum of validators must approve exactly the same set. The new set is therefore derived deterministically, including
its order, from the current set and the requested change.
"""

import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import httpx2
import msgspec

from edgora.deploy.approvals import TIMEOUT_S, ask, file_approval
from edgora.deploy.run_folder import read_endpoint
from edgora.node.process import read_signing_key
from edgora.wire import rest
from edgora.wire.errors import Refused
from edgora.wire.ledger import faulty
from edgora.wire.member import MemberDocument
from edgora.wire.members import FEWEST, Member, NextMembers

__all__ = ["Validators", "approve", "changed", "validators"]

_WAIT_S = 60.0
"""How long to wait for joining nodes. A node registers within seconds, and validators attest that some blocks later."""


class Validators(msgspec.Struct, frozen=True):
    """The current validators, and pending changes to them."""

    epoch: int
    quorum: int
    can_change: bool
    """Whether the nodes' release and the rules in force allow the validators to change."""
    validators: Sequence[rest.Validator]
    upcoming: rest.NextValidators | None
    """The next set, if a quorum has approved one."""
    proposed: Sequence[rest.NextValidators]
    """The sets that have approvals, but not yet from a quorum."""


def validators(url: str) -> Validators:
    """Fetch the validators from the node at `url`. Raises Refused if its release is too old to report them."""
    with httpx2.Client(timeout=TIMEOUT_S) as http:
        info = ask(http, f"{url}/v1/info", rest.Info)
    found = info.membership
    if found is None:
        raise Refused(
            f"the node at {url} runs release {info.version}, which does not tell its validators' ids",
            field="node",
            fix="install this release there, or ask another node",
        )
    return Validators(info.epoch, info.quorum, found.can_change, found.validators, found.upcoming, found.proposed)


def approve(home: Path, joining: Sequence[MemberDocument], leaving: Sequence[int]) -> Validators:
    """Approve a change of validators as the node of `home`, and return the status afterwards.

    `leaving` holds server ids. Raises Refused if the node is not a validator or the change is not allowed.
    """
    url, key = read_endpoint(home).network_url, read_signing_key(home / "signer.key", "home")
    found = validators(url)
    own = "0x" + key.address.hex()
    if own not in {validator.address for validator in found.validators}:
        raise Refused(
            f"the node of {home} ({own}) is not a validator now, so it approves nothing",
            field="home",
            fix="run this at a validator; `edgora consortium members` lists them",
        )
    file_approval(home, changed(found, _registered(url, joining), joining, leaving))
    return validators(url)


def _registered(url: str, joining: Sequence[MemberDocument]) -> Mapping[str, int]:
    """Return the ledger's server ids by signer. Waits up to `_WAIT_S` for the joining members to appear there."""
    end = time.monotonic() + _WAIT_S
    with httpx2.Client(timeout=TIMEOUT_S) as http:
        while True:
            servers = ask(http, f"{url}/v1/servers", rest.ServerList).items
            found = {server.signer: server.id for server in servers}
            if all("0x" + member.signer.hex() in found for member in joining) or time.monotonic() > end:
                return found
            time.sleep(1)


def changed(
    found: Validators, registered: Mapping[str, int], joining: Sequence[MemberDocument], leaving: Sequence[int]
) -> NextMembers:
    """Compute the next validator set. Raises Refused if the change is not allowed.

    `registered` maps signers to their server ids on the ledger. Newcomers take the positions of leaving validators, in
    order of server id; any others are appended.
    """
    if not found.can_change:
        raise Refused(
            "the nodes of this consortium do not change their validators",
            field="node",
            fix="`edgora consortium upgrade` shows whether newer rules wait for approval",
        )
    if found.upcoming is not None:
        raise Refused(
            f"the validators of epoch {found.upcoming.epoch} are decided already",
            field="epoch",
            fix=f"approve a further change after block {found.upcoming.first_height}, with which they begin",
        )
    present = {validator.server: _member(validator) for validator in found.validators}
    for server in leaving:
        if server not in present:
            raise Refused(f"server {server} is not a validator", field="server", fix=f"give one of {_list(present)}")
    new = [_newcomer(document, found, registered) for document in joining]
    most = faulty(len(present))
    for what, count in (("join", len(new)), ("leave", len(set(leaving)))):
        if count > most:
            raise Refused(
                f"{count} validators would {what} at a time; of {len(present)} at most {most} may",
                field=what,
                fix="make several changes, one after the other",
            )
    new.sort(key=lambda member: member.server)
    then: list[Member] = []
    for server, member in present.items():
        if server not in leaving:
            then.append(member)
        elif new:
            then.append(new.pop(0))
    then += new
    if len(then) < FEWEST:
        raise Refused(
            f"{len(then)} validators would be left, and a consortium needs {FEWEST}",
            field="leave",
            fix="let another one take the place: `edgora consortium rotate`",
        )
    return NextMembers(found.epoch + 1, tuple(then))


def _member(found: rest.Validator) -> Member:
    return Member(_from_hex(found.address), found.server, _from_hex(found.link_key), found.endpoint)


def _newcomer(document: MemberDocument, found: Validators, registered: Mapping[str, int]) -> Member:
    signer = "0x" + document.signer.hex()
    if signer in {validator.address for validator in found.validators}:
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


def _list(servers: Mapping[int, object]) -> str:
    return ", ".join(map(str, servers))
