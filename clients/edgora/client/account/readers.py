"""The choice of the servers that may read a task, and the limit `servers` (docs/reference/trust_limits.md).

A member is a validator or an admitted server. Any other server is a stranger: anybody with a stake may run many.
"""

from collections.abc import Sequence

from edgora.client.account.sellers import Seller, members_among
from edgora.client.account.session import Listing, Session, server_url, source_url
from edgora.client.keys.trust import unhex
from edgora.wire import rest
from edgora.wire.errors import Refused

MEMBERS, ANY = "members", "any"


def checked_servers(servers: object) -> str | None:
    """Return a value of the limit `servers`. Raises Refused if it is none."""
    if servers is None or (isinstance(servers, str) and servers in {MEMBERS, ANY}):
        return servers
    raise Refused(f"servers is {servers!r:.60}", field="servers", fix=f'give "{MEMBERS}" or "{ANY}"')


def is_member(session: Session, server: rest.Server) -> bool:
    """Whether a server is a member. It must come from a `Listing`, where its signer and its admission are proven."""
    return server.admitted or unhex(server.signer) in session.known()[0].validators


def may_read(session: Session, server: rest.Server, *, for_members: bool) -> bool:
    """Whether a task's limit lets this server have its keys. Whatever seals an input or picks a server asks here."""
    return not for_members or is_member(session, server)


def is_unnamed_stranger(session: Session, listing: Listing, number: int | None) -> bool:
    """Whether a server is neither a member nor among the user's nodes, so that the user may be unable to reach it."""
    known = (server.id for server in listing.servers if _is_member_or_named(session, server))
    return number is not None and number not in known


def members_or_all(session: Session, sellers: Sequence[Seller]) -> Sequence[Seller]:
    """Return the servers whose adverts may shape a task's limits. Strangers could outnumber the members."""
    return members_among(sellers, session.known()[0].validators) or sellers


def sources_among(session: Session, sellers: Sequence[Seller], *, for_members: bool) -> list[Seller]:
    """Return the servers that the client may pick as a source. Unnamed strangers are among them only if no other is."""
    allowed = [
        seller
        for seller in sellers
        if source_url(session, seller.server) and may_read(session, seller.server, for_members=for_members)
    ]
    return [seller for seller in allowed if _is_member_or_named(session, seller.server)] or allowed


def _is_member_or_named(session: Session, server: rest.Server) -> bool:
    return is_member(session, server) or server_url(session, server) in session.nodes
