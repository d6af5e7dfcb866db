"""Finds the servers that a client reaches only at a URL that its user gave, as through `ssh -L` or a forwarded port.

Keys come from the ledger, so only the server that a node claims to be can open an input. But whoever answers at the
given URL chooses that server, so the user has to trust it as much as a source.
"""

from collections.abc import Mapping, Sequence

from edgora.client.network.nodes import PROBE_TIMEOUT_MS, Nodes, decode_reply
from edgora.client.network.refusals import Unreadable
from edgora.client.network.steps import Flow, Http, Unreachable
from edgora.wire import rest


def learn_tunnels(nodes: Nodes, infos: Sequence[tuple[str, rest.Info]], published: Mapping[int, str]) -> Flow[None]:
    """Update `nodes.tunnels` from what the nodes say of themselves. `published` has the ledger's URLs by server.

    A published URL that answers stays in use, because the given one may be a load balancer for several servers.
    """
    claims = {url: info.server for url, info in infos}
    tunnels = {
        server: url
        for server, url in nodes.tunnels.items()
        if claims.get(url, server) == server and url not in nodes.demoted
    }
    for url, info in infos:
        own_url = published.get(info.server)
        is_given_too = own_url in nodes.nodes and own_url not in nodes.enlisted
        if (
            own_url is None
            or is_given_too
            or url in nodes.enlisted
            or url in published.values()
            or info.server in tunnels
        ):
            continue
        if nodes.only_given_nodes or not (yield from _answers_at(nodes, own_url, info)):
            tunnels[info.server] = url
    nodes.tunnels = tunnels


def _answers_at(nodes: Nodes, url: str, wanted: rest.Info) -> Flow[bool]:
    """Return whether this very server answers. At 127.0.0.1, for example, another platform may."""
    if url in nodes.confirmed_urls:
        return True
    timeout_ms = PROBE_TIMEOUT_MS + 4 * nodes.latency_ms
    reply = yield Http("GET", f"{url}/v1/info", headers=nodes.headers, timeout_ms=timeout_ms)
    if isinstance(reply, Unreachable):
        return False
    try:
        found = decode_reply(reply, rest.Info)
    except Unreadable:
        return False
    if (found.genesis_id, found.server) != (wanted.genesis_id, wanted.server):
        return False
    nodes.confirmed_urls.add(url)
    return True
