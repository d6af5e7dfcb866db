"""A client's cached knowledge of a platform, and the queries that fetch it.

While the cache is recent, the client submits a task without any query first. If the cache turns out to be stale, a node
refuses or does not answer. The client then clears the cache and queries again.

A `Flow` is a generator that yields steps for the client to perform (see `steps`). Up to f validators may lie.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass, field, replace
from functools import partial
from typing import Any, NamedTuple

from edgora.client.account.budget import Budget
from edgora.client.account.sellers import advertisers
from edgora.client.account.unchecked import UncheckedResults
from edgora.client.keys.claims import Claims
from edgora.client.keys.file_memory import FileMemory
from edgora.client.keys.trust import Untrusted, hex0x
from edgora.client.keys.wallet import Wallet
from edgora.client.network.checkups import MAX_SKEW_MS, check_clocks
from edgora.client.network.nearness import TIE_MS
from edgora.client.network.nodes import (
    SILENCE_MESSAGE,
    Nodes,
    ask,
    ask_several,
    connect,
    decode_reply,
    demote_node,
    enlist_standby,
    get,
    weak_quorum_size,
)
from edgora.client.network.steps import Flow, Http, Now, Pause, Reply, Tell, TimeOnline, Together, UnixTime
from edgora.client.network.tunnels import learn_tunnels
from edgora.client.network.turns import Turns
from edgora.crypto.seal import ContentKey, Envelope, SharedKey
from edgora.wire import errors, rest
from edgora.wire.ledger.state_proof import StateProof
from edgora.wire.market.state_records import ServerAdmission, account_key, admission_key, read_record
from edgora.wire.market.transactions import Offer
from edgora.wire.versions import WORKING_VERSION, RuleSet, rules_of

__all__ = [
    "CACHE_TTL_MS",
    "Listing",
    "Session",
    "account",
    "ask",
    "connect",
    "fetch_state_proof",
    "get",
    "get_listing",
    "leave_if_cut_off",
    "published_url",
    "require_quorum",
    "retry_unavailable",
    "server_url",
    "servers",
    "source_url",
    "task",
    "url_of",
    "why",
]


_RETRY_PAUSE_MS, _MAX_RETRY_PAUSE_MS = 300, 3_000
_WAIT_PER_PAUSE = 4
"""A pause is a quarter of the wait so far, so a short outage is not made much longer."""
_LISTING_LOOKS, _LISTING_PAUSE_MS = 50, 20
_CONTACT_CHECK_MS = 3_000
_FRESH_ROUND_TRIPS, _MAX_FRESH_MS = 8, 2_000
"""A listing from far nodes counts as new for so many of their round trips. Another would hardly be newer."""
CACHE_TTL_MS = 60_000
"""How long the client relies on cached data."""


class Listing(NamedTuple):
    """The platform's description as one node reported it, and its servers as a quorum certified them."""

    fetched_ms: int
    """When the listing was fetched, by this machine's clock."""
    info: rest.Info
    servers: Sequence[rest.Server]

    @property
    def rules(self) -> RuleSet:
        """A node's word, which may decide where a task runs, but not what it can cost."""
        return rules_of(max(WORKING_VERSION, self.info.rules.version))

    def offers(self, runtime: str) -> bool:
        return any(seller.terms.engine(runtime) for seller in advertisers(self.servers))

    def to_node_time(self, now_ms: int) -> int:
        """Convert a time on this machine's clock to the nodes' clock."""
        return self.info.time_ms + now_ms - self.fetched_ms


@dataclass(slots=True)
class Session(Nodes):
    """One client's view of a platform."""

    wallet: Wallet
    _: KW_ONLY
    inside: bool = False
    """Whether to use the nodes' addresses inside the deployment's own network."""
    reports_progress: bool = False
    """Whether there is a progress callback. Without one, `client.tasks.delivery` does not follow a task's events."""
    follows_quick_tasks: bool = True
    """If False, progress has the ledger's own events only of a task that outlasts the first poll for its result."""
    opens_locks: bool = False
    """Whether the client was given a way to call the contract."""
    budget: Budget | None = None
    listing: Listing | None = None
    is_fetching: bool = False
    """Whether a flow is fetching the listing."""
    stored_modules: set[tuple[str, str]] = field(default_factory=set)
    """The modules that servers are known to hold, as pairs of server URL and module digest."""
    files: FileMemory = field(default_factory=FileMemory)
    """The keys and ids of the files that were uploaded, and which nodes have them."""
    max_owed_wei: int = 0
    """The highest cap that this key is known to have signed. No claim above it is believed (`voucher_caps`)."""
    sealed_inputs: dict[bytes, tuple[Offer, Envelope, ContentKey]] = field(default_factory=dict)
    """Sealed inputs by task, oldest first, in case the server that got one fails to forward it (`client.tasks.inputs`)."""
    shared_keys: dict[bytes, SharedKey] = field(default_factory=dict)
    """The keys that wrap content keys for a source, by the digest of its RSA key. They are dropped with each listing."""
    task_files: dict[bytes, Sequence[Any]] = field(default_factory=dict)
    """The `LocalFile`s of the tasks in `sealed_inputs`, for the same case."""
    task_modules: dict[bytes, Any] = field(default_factory=dict)
    """An `Order` for each recent module by its digest, oldest first, for the same case."""
    direct_uploads: set[tuple[str, int]] = field(default_factory=set)
    """The pairs of task and executor (the server that computes it) for which we uploaded the input directly."""
    last_accepted_ms: int = 0
    """When the ledger last accepted one of our tasks, by this machine's clock, or 0. Quorum and funds existed then."""
    open_runs: Claims = field(default_factory=Claims)
    """The runs that this client or another of its journal is busy with, so that an equal one does not take them for interrupted."""
    told: set[str] = field(default_factory=set)
    """The notices that the user gets only once."""
    unchecked: UncheckedResults = field(default_factory=UncheckedResults)
    overstating: list[int] = field(default_factory=list)
    """The last f servers that billed far more time than others needed. A false verifier cannot get all avoided."""
    next_contact_check_ms: int = 0
    """When `leave_if_cut_off` may ask again (`Now`)."""
    is_detached: bool = False
    """Whether the tasks of interrupted operations go on (`Shell.detach`)."""
    has_working_rules: bool = False
    """Whether an upgrade to the rules that new tasks need is proven (`working_rules`)."""
    fresh_ms: int = 0
    """How long the listing counts as new."""
    are_members_hidden: bool = False
    """Whether the last listing had the URLs of at most f validators. An honest node with a quorum knows more."""
    distant_servers: dict[int, Sequence[int]] = field(default_factory=dict)
    """By server, those that it last said were distant from it."""
    free_wei: int | None = None
    """What the account had free when a node last said so."""
    early_account: tuple[StateProof, int] | None = None
    """The proof of the account that came with the first listing, and until when (`Now`) one voucher may use it."""
    cancelling: set[bytes] = field(default_factory=set)
    """The tasks that nobody waits for, and that are not cancelled yet."""
    is_closing: bool = False
    """Whether the client is being closed. Its maps then share one wait, and its channels do not wait for the link."""
    stopping_maps: list[str] = field(default_factory=list)
    """The keys of the maps that are being cancelled in the background."""
    held_snippets: dict[int, set[bytes]] = field(default_factory=dict)
    """The ids of the snippets that each server has confirmed. A stale entry only costs a second upload."""

    owns_http: bool = True
    """A user's own HTTP client sees every request, in JSON. A simulated phone's radio is such a client."""

    @property
    def has_lean_transfers(self) -> bool:
        return self.owns_http and self.listing is not None and self.listing.rules.lean_transfers

    def clear_cache(self) -> None:
        """Clear the cached data that may have gone stale. A failure while offline is no sign of that."""
        if self.link.is_offline:
            return
        self.listing = None
        self.last_accepted_ms = 0
        self.stored_modules.clear()
        self.files.confirmed.clear()
        self.responsive.clear()

    def is_cache_fresh(self, now_ms: int) -> bool:
        """Return whether a task was accepted so recently that the next submission can rely on the cache."""
        return self.last_accepted_ms > 0 and 0 <= now_ms - self.last_accepted_ms < CACHE_TTL_MS


def get_listing(session: Session, max_age_ms: int = 0) -> Flow[Listing]:
    """Return the platform's description and servers, from the cache if that is younger than `max_age_ms`."""
    now_ms = yield UnixTime()
    current = session.listing
    if current is not None and 0 <= now_ms - current.fetched_ms < max(max_age_ms, session.fresh_ms):
        return current
    for _ in range(_LISTING_LOOKS):  # calls that begin together would each fetch and verify the same
        if not session.is_fetching:
            break
        yield Pause(_LISTING_PAUSE_MS)
        if session.listing is not None and session.listing is not current:
            return session.listing
    session.is_fetching = True
    try:
        return (yield from _fetch_listing(session))
    finally:
        session.is_fetching = False


def _fetch_listing(session: Session) -> Flow[Listing]:
    if session.trust is None:
        yield from connect(session)
    session.responsive.clear()
    asked_ms = yield UnixTime()
    if session.has_choice:  # each of these waits for a node that may be far
        early = [_fetch_early_account(session)] if session.is_new and not session.max_owed_wei else []
        (infos, at_ms), listed, *_ = yield from _all_of(_fetch_infos(session), _fetch_servers(session), *early)
    else:
        (infos, at_ms), listed = (yield from _fetch_infos(session)), (yield from _fetch_servers(session))
    session.is_new = False
    # One node's clock may be off, so take the answer whose time is closest to ours.
    _, info = min(infos, key=lambda each: (each[0] in session.shunned, abs(each[1].time_ms - at_ms)))
    certified = _certified_servers(session, listed, info.time_ms)
    if claimed := sorted({server.id for server in certified if server.admitted}):
        proven = dict(zip(claimed, (yield Together([_is_admitted(session, each) for each in claimed])), strict=True))
        certified = [replace(server, admitted=proven.get(server.id, False)) for server in certified]
    signers = set(map(hex0x, session.known()[0].validators))
    by_signer = {server.signer: published_url(session, server) for server in certified if server.signer in signers}
    member_urls = list(filter(None, by_signer.values()))
    session.learn_members(member_urls)
    session.are_members_hidden = not session.only_given_nodes and len(member_urls) < weak_quorum_size(session)
    clocks_agree = all(asked_ms - MAX_SKEW_MS <= each.time_ms <= at_ms + MAX_SKEW_MS for _, each in infos)
    if not clocks_agree and (yield from check_clocks(session)):
        return (yield from _fetch_listing(session))
    published = {server.id: url for server in certified if (url := published_url(session, server))}
    yield from learn_tunnels(session, infos, published)
    for url, said in infos:
        if url == published.get(said.server) or url not in published.values():  # no server speaks for another
            session.distant_servers[said.server] = said.distant_servers
    current = session.listing = Listing(at_ms, info, certified)
    far_ms = max(session.link.round_trip_ms(url) for url, _ in infos) if session.has_choice else 0
    session.fresh_ms = min(_FRESH_ROUND_TRIPS * far_ms, _MAX_FRESH_MS) if far_ms >= 2 * TIE_MS else 0
    session.shared_keys.clear()
    return current


def _all_of(*flows: Flow[Any]) -> Flow[list[Any]]:
    """Run flows at once, and raise the first one's error in this flow. `Together` would raise it past all handlers."""

    def outcome(flow: Flow[Any]) -> Flow[Any]:
        try:
            return (yield from flow)
        except errors.EdgoraError as error:
            return error

    outcomes: list[Any] = yield Together([outcome(flow) for flow in flows])
    if error := next((each for each in outcomes if isinstance(each, errors.EdgoraError)), None):
        raise error
    return outcomes


def _fetch_infos(session: Session) -> Flow[tuple[Sequence[tuple[str, rest.Info]], int]]:
    """Return what up to f + 1 nodes say of the platform, and when they had said it."""
    accept = partial(decode_reply, kind=rest.Info)
    infos = yield from ask_several(session, Http("GET", "/v1/info"), accept, enough=weak_quorum_size(session))
    for url, info in infos:
        session.identify(url, info)
    return infos, (yield UnixTime())


def _fetch_early_account(session: Session) -> Flow[None]:
    with suppress(errors.EdgoraError):  # a voucher that needs it asks again
        proof = yield from fetch_state_proof(session, account_key(session.wallet.address))
        session.early_account = proof, (yield Now()) + _MAX_FRESH_MS


def _is_admitted(session: Session, server: int) -> Flow[bool]:
    """Whether a server's admission is proven, for a state that is no older than its advert's."""
    try:
        proof = yield from fetch_state_proof(session, admission_key(server))
    except errors.EdgoraError:  # it counts as a stranger until the next listing
        return False
    listed_height, _ = session.known()[0].terms[server]
    return (
        proof.height >= listed_height and proof.value is not None and read_record(proof.value, ServerAdmission).admitted
    )


def server_url(session: Session, server: rest.Server) -> str | None:
    """Return the URL at which this client reaches a server, or None if it has not published its URLs and keys."""
    url = published_url(session, server)
    return url and session.tunnels.get(server.id, url)


def published_url(session: Session, server: rest.Server) -> str | None:
    """Return the URL that the ledger certifies for a server."""
    if server.keys is None:
        return None
    return (server.keys.network_url if session.inside else server.keys.public_url).rstrip("/")


def url_of(session: Session, listing: Listing | None, number: int | None) -> str | None:
    """Like `server_url`, for the server with this number."""
    return next((server_url(session, one) for one in (listing.servers if listing else ()) if one.id == number), None)


def source_url(session: Session, server: rest.Server) -> str | None:
    """Like `server_url`, but None if the user forbids this server as a source, which can read the input."""
    url = server_url(session, server)
    return None if session.only_given_nodes and url not in session.nodes else url


class _ListedServers(NamedTuple):
    """One node's list of servers."""

    height: int
    servers: Sequence[rest.Server]
    proofs: Sequence[StateProof]


def _fetch_servers(session: Session) -> Flow[_ListedServers]:
    """Fetch the servers from up to f + 1 nodes, verify them against state proofs, and return the newest list."""
    trust, _ = session.known()  # `session.trust`, checked not to be None

    def check(reply: Reply) -> _ListedServers:
        listed = decode_reply(reply, rest.ServerList)
        proofs = list(trust.verify_states(listed.proof or ""))
        trust.verify_servers(listed.items, proofs, now_ms=0)
        trust.add_terms(listed.items, proofs)
        return _ListedServers(listed.height, listed.items, proofs)

    request = Http("GET", "/v1/servers?read=certified")
    replies = yield from ask_several(session, request, check, enough=weak_quorum_size(session))
    return max((answer for _, answer in replies), key=lambda answer: answer.height)


def _certified_servers(session: Session, newest: _ListedServers, now_ms: int) -> Sequence[rest.Server]:
    """Return the listed servers as a quorum certified them, and whether they are live at `now_ms`."""
    trust, _ = session.known()
    # A node that left out the terms would have us pay asks that are rounded up, so they come from all answers.
    return [trust.with_terms(server) for server in trust.verify_servers(newest.servers, newest.proofs, now_ms)]


def fetch_state_proof(session: Session, key: bytes, among: Sequence[str] | None = None) -> Flow[StateProof]:
    """Fetch and verify the value of `key` in the ledger's state. Return the newest proof from up to f + 1 nodes."""

    def check(reply: Reply) -> StateProof:
        trust, _ = session.known()
        proof = trust.verify_state(decode_reply(reply, rest.StateValue).proof or "")
        if proof.key != key:
            raise Untrusted(f"the node proves another value than {hex0x(key)}", field="proof")
        return proof

    request = Http("GET", f"/v1/state/{hex0x(key)}?read=certified")
    proofs = yield from ask_several(session, request, check, among=among, enough=weak_quorum_size(session))
    return max((proof for _, proof in proofs), key=lambda proof: proof.height)


def require_quorum(session: Session) -> Flow[None]:
    """Raise NoQuorum if every node that answers reports no quorum. The message is the last node's explanation."""
    turns, cut_off = Turns(session), set[str]()
    for _ in session.nodes:
        status = yield from turns.run(get(session, "/v1/status", rest.Status))
        if status.waiting != "NO_QUORUM":
            for url in cut_off - {turns.last_node}:
                yield from demote_node(session, url)
            return None
        cut_off.add(turns.last_node)
        turns.next()
    if session.standby:
        yield from enlist_standby(session)
        return (yield from require_quorum(session))
    raise errors.NoQuorum(
        status.sentence, field="consensus", fix="start the silent nodes again; `edgora status` shows each of them"
    )


def leave_if_cut_off(session: Session, waiting_since_ms: int) -> Flow[None]:
    """Enlist the validators that stand by if the nodes have no quorum. Such a node answers, but never has news."""
    if not session.standby:
        return
    now_ms = yield Now()
    if now_ms >= session.next_contact_check_ms and (yield TimeOnline()) - waiting_since_ms >= _CONTACT_CHECK_MS:
        session.next_contact_check_ms = now_ms + _CONTACT_CHECK_MS
        with suppress(errors.EdgoraError):
            yield from require_quorum(session)


def _wait_message(cause: errors.Unavailable) -> str:
    """Return the progress message that explains a wait. It is cut before "; since N ms", which changes every time."""
    return SILENCE_MESSAGE if isinstance(cause, errors.NoAnswer) else cause.detail.partition("; since ")[0]


def retry_unavailable[T](session: Session, make_flow: Callable[[], Flow[T]], patience_ms: int) -> Flow[T]:
    """Run `make_flow()`, retry with growing pauses while it raises Unavailable, and report the reason as progress.

    After `patience_ms`, raise the lack of a quorum if that is the cause, and otherwise the last error. If no node has
    ever answered, or the consortium's rules are too old, raise at once.
    """
    began_ms = yield TimeOnline()
    last_message, turns = "", Turns(session)
    while True:
        try:
            return (yield from turns.run(make_flow()))
        except errors.Unavailable as error:
            cause = error
        if session.trust is None or isinstance(cause, errors.OldRules):
            raise cause
        if isinstance(cause, errors.NoServers):  # the cached listing would say the same again
            session.listing = None
        turns.next()
        try:
            if not isinstance(cause, errors.NoQuorum):
                yield from require_quorum(session)
        except errors.Unavailable as quorum_error:
            if isinstance(quorum_error, errors.NoQuorum):
                cause = quorum_error
        if (waited_ms := (yield TimeOnline()) - began_ms) >= patience_ms:
            raise cause
        message = _wait_message(cause)
        if message != last_message:
            last_message = message
            if not (
                message == SILENCE_MESSAGE and session.silence_reported
            ):  # `ask_several` may have reported the silence already
                yield Tell("waiting", message)
        grown_ms = min(waited_ms // _WAIT_PER_PAUSE, _MAX_RETRY_PAUSE_MS, patience_ms - waited_ms)
        is_silent = isinstance(cause, errors.NoAnswer)  # asking silent nodes has pauses of its own
        yield Pause(_RETRY_PAUSE_MS if is_silent else max(_RETRY_PAUSE_MS, grown_ms))


def servers(session: Session) -> Flow[Sequence[rest.Server]]:
    """Return all servers, with their adverts, URLs and reputation."""
    return (yield from get(session, "/v1/servers", rest.ServerList)).items


def account(session: Session) -> Flow[rest.Account]:
    """Return your account: its balance, and the amounts spent, reserved and free."""
    return (yield from get(session, f"/v1/accounts/{hex0x(session.wallet.address)}", rest.Account))


def task(session: Session, task: bytes) -> Flow[rest.Task]:
    """Return the current state of a task, given its id."""
    return (yield from get(session, f"/v1/tasks/{hex0x(task)}", rest.Task))


def why(session: Session, task: bytes) -> Flow[rest.Why]:
    """Explain why a task is waiting, or why it ended as it did."""
    return (yield from get(session, f"/v1/tasks/{hex0x(task)}/why", rest.Why))
