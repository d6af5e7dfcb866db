"""Who may sell, and the preferred policies (market.md 3 and 4): query them, and vote as one node."""

from collections.abc import Sequence
from pathlib import Path

from edgora.deploy.operate.approvals import TIMEOUT_S, request_json, submit_approval
from edgora.deploy.scenario.policy_names import check_policy_name
from edgora.deploy.setup.run_folder import read_endpoint
from edgora.outbound.clients import http_client
from edgora.wire import rest
from edgora.wire.chain.coins import parse_address
from edgora.wire.errors import Refused
from edgora.wire.market.votes import Permit, Preference

OPEN_NOTICE = "the consortium is open: anybody with a stake may sell, and reads the inputs of the tasks that it gets"


def fetch_decisions(url: str) -> rest.Consortium:
    with http_client(timeout=TIMEOUT_S) as http:
        return request_json(http, f"{url}/v1/consortium", rest.Consortium)


def parse_permits(approve: Sequence[str], remove: Sequence[str]) -> list[Permit]:
    """Return the votes, approvals first, so that closing a consortium interrupts no seller that stays."""
    approved = [_subject(text, "approve") for text in approve]
    for text in remove:
        if _subject(text, "remove") in approved:
            raise Refused(f"{text} is both approved and removed", field="remove", fix="name it once")
    removals = [Permit(_subject(text, "remove"), allowed=False) for text in remove]
    return [Permit(subject, allowed=True) for subject in approved] + removals


def _subject(text: str, field: str) -> int | bytes | None:
    if text == "anybody":
        return None
    if text.lower().startswith("0x"):
        return parse_address(text, field)
    if text.isdecimal() and len(text) <= 5:
        return int(text)
    raise Refused(f"--{field} is {text!r}", field=field, fix="give a seller's number, a wallet's address, or `anybody`")


def vote_on_sellers(home: Path, votes: Sequence[Permit]) -> rest.Consortium:
    """Vote as the node of `home`, and return what holds afterwards."""
    url = read_endpoint(home).network_url
    sellers = {seller.signer: seller.server for seller in fetch_decisions(url).sellers}
    for vote in votes:
        subject, field = vote.subject, "approve" if vote.allowed else "remove"
        if isinstance(subject, int) and subject not in sellers.values():
            fix = "`edgora consortium sellers` lists the sellers, and `edgora consortium remove` removes a validator"
            raise Refused(f"server {subject} is no seller", field=field, fix=fix)
        if isinstance(subject, bytes) and (number := sellers.get(f"0x{subject.hex()}")) is not None:
            raise Refused(f"0x{subject.hex()} is a seller's key, and no wallet", field=field, fix=f"give {number}")
    for vote in votes:
        submit_approval(home, vote)
    return fetch_decisions(url)


def vote_on_preference(home: Path, policy: str | None, floor_bps: int | None, grants: str | None) -> rest.Consortium:
    """Vote as the node of `home`. None keeps a value, but a new `policy` decides alone unless it gets a floor."""
    check_policy_name(policy or "", "policy")
    check_policy_name(grants or "", "grants")
    url = read_endpoint(home).network_url
    held = fetch_decisions(url).preference
    if floor_bps is None:
        floor_bps = held.floor_bps if policy is None else 0 if policy else 10_000
    policy, grants = held.policy if policy is None else policy, held.grants_policy if grants is None else grants
    submit_approval(home, Preference(policy, floor_bps, grants))
    return fetch_decisions(url)
