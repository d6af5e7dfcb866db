"""Admitting servers to audit (market.md 5): query who audits, and vote as one node."""

from collections.abc import Sequence
from pathlib import Path

import msgspec

from edgora.deploy.operate.approvals import TIMEOUT_S, check_rules, request_json, submit_approval
from edgora.deploy.setup.run_folder import read_endpoint
from edgora.outbound.clients import http_client
from edgora.wire import rest
from edgora.wire.errors import Refused
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market.transactions import Admit


class ServerAdmission(msgspec.Struct, frozen=True):
    server: int
    signer: str
    validator: bool
    admitted: bool
    votes: Sequence[int]
    """The validators that have voted to change `admitted`. They lack a quorum."""


class AdmissionStatus(msgspec.Struct, frozen=True):
    quorum: int
    max_faulty: int
    """Of validators and admitted servers together. Admitting servers does not raise it."""
    servers: Sequence[ServerAdmission]


def fetch_admissions(url: str) -> AdmissionStatus:
    """Ask the node at `url`."""
    with http_client(timeout=TIMEOUT_S) as http:
        info = request_json(http, f"{url}/v1/info", rest.Info)
        listed = request_json(http, f"{url}/v1/servers", rest.ServerList)
    check_rules(info)
    servers = [
        ServerAdmission(
            server.id, server.signer, server.signer in info.validators, server.admitted, server.admission_votes
        )
        for server in listed.items
    ]
    return AdmissionStatus(info.quorum, max_faulty(len(info.validators)), servers)


def vote_on_admission(home: Path, servers: Sequence[int], *, admitted: bool) -> AdmissionStatus:
    """Vote as the node of `home`, and return the status afterwards. Every member can run the same command."""
    url = read_endpoint(home).network_url
    known = {server.server: server for server in fetch_admissions(url).servers}
    for server in servers:
        if server not in known:
            fix = f"name one of {', '.join(map(str, known))}; a server registers when its node starts"
            raise Refused(f"there is no server {server}", field="server", fix=fix)
        if known[server].validator and not admitted and not known[server].admitted:
            fix = f"run `edgora consortium remove {server}`"
            raise Refused(f"server {server} audits because it is a validator", field="server", fix=fix)
    for server in servers:
        submit_approval(home, Admit(server, admitted))
    return fetch_admissions(url)
