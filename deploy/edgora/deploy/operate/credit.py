"""Raising a consortium's credit (market.md 5): query how far the stakes cover it, and vote for more as one node.

Credit is the fuel that a server without history may hold at once, so it bounds the largest task.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec

from edgora.deploy.operate.approvals import TIMEOUT_S, check_rules, request_json, submit_approval
from edgora.deploy.setup.run_folder import read_endpoint
from edgora.outbound.clients import http_client
from edgora.wire import rest
from edgora.wire.market.terms import DEFAULT_CREDIT, RaiseCredit


class CreditStatus(msgspec.Struct, frozen=True):
    """The credit in force, and how far it can be raised. Amounts are in fuel."""

    credit: int
    covered: int
    """The most that the stakes cover at the validators' asks. Lower asks cover more."""
    quorum: int
    paced: Sequence[int]
    """The live servers that state a speed. Their capacity and asks stay as they are, whatever the credit."""
    votes: Mapping[str, int]
    """The votes for more than `credit`, by server number. They lack a quorum."""


def fetch_credit(url: str) -> CreditStatus:
    """Ask the node at `url`."""
    with http_client(timeout=TIMEOUT_S) as http:
        info = request_json(http, f"{url}/v1/info", rest.Info)
        servers = request_json(http, f"{url}/v1/servers", rest.ServerList)
    check_rules(info)
    adverts = {server.id: server.advert for server in servers.items if server.live and server.advert is not None}
    paced = [number for number, advert in adverts.items() if advert.terms is None or not advert.terms.cores]
    votes = {server: vote for server, vote in info.credit_votes.items() if vote > info.params.credit0}
    return CreditStatus(info.params.credit0, info.max_credit or 0, info.quorum, paced, votes)


def vote_for_credit(home: Path, credit: int | None = None) -> CreditStatus:
    """Vote as the node of `home`, and return the status afterwards. Raises RuleRefused for more than is covered.

    By default the vote is for the credit of a new consortium, or as much of it as is covered. A credit that holds
    already needs no vote, so every member can run the same command.
    """
    url = read_endpoint(home).network_url
    status = fetch_credit(url)
    wanted = min(status.covered, DEFAULT_CREDIT) if credit is None else credit
    if wanted <= status.credit:
        return status
    submit_approval(home, RaiseCredit(wanted))
    return fetch_credit(url)
