"""Send requests to the nodes that a client knows, with failover and retries.

The nearest node is asked first (`nearness`).
If a node is late, unreachable or sends an answer that fails verification, the next node is asked. An unreachable node,
or one that fails verification, is then demoted: for a while it is asked last. The validators that the user did not
list stand by, and are enlisted only once all listed nodes have failed. While no node answers, the client is offline, and
nobody is demoted. A node that answers, but worse than the others (`checkups`), is shunned: demoted whatever it answers.

A `Flow` is a generator that yields steps for the client to perform (see `steps`). Up to f validators may lie.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from functools import partial
from typing import NamedTuple

import msgspec

from edgora.client.keys.trust import LaterEpoch, Trust, hex0x, unhex
from edgora.client.network.link import LARGE_REPLY_BYTES, Link
from edgora.client.network.nearness import TIE_MS, FirstSurvey, ranked
from edgora.client.network.refusals import Unreadable, error_of
from edgora.client.network.steps import Flow, Http, LinkDown, Now, Pause, Race, Reply, Tell, Unreachable
from edgora.foundation.decoding import prepared
from edgora.wire import errors, rest
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.urls import NOT_A_NODE_FIX, shown_url

PROBE_TIMEOUT_MS = 500
"""The timeout of a quick request, such as a probe of whether a node is up."""
SILENCE_MESSAGE = "no node answers; it goes on by itself once one does"
"""The progress message for the user when no node answers."""
SLOW_MS = 1_000
"""A request that takes longer is a reason to compare the nodes."""
_SILENCE_MS = 4_000
"""The shortest timeout of a GET's first attempt, and the silence after which the user is told.

Later attempts get the request's full timeout.
"""
_INFO_PATH = "/v1/info"
_UNREACHABLE_FIX = "check the URL, and that the node runs"
_ROUNDS = 4
"""The most passes over all nodes for one request."""
_PAUSE_MS = 300
"""The backoff between passes. It is multiplied by the number of failed passes."""
_MIN_HEDGE_MS = 300
"""The shortest wait for a late node before the next node is asked as well."""
_MAX_HEDGE_MS = 10_000
"""The longest such wait."""
_DEMOTION_MS = 30_000
"""How long a failed node is asked last."""
_SHUNNING_MS = 120_000
_BUSY_BUDGET_MS = 60_000
"""The total backoff that one request spends on busy nodes (429), in addition to its `_ROUNDS` passes."""
_BUSY_RETRY_MS = 5_000
"""The longest backoff before the single retry when one node is busy and another refuses the request."""
_PLAIN_URL = re.compile(r"https?://[\w.:\[\]-]+(/[\w.~%/-]*)?")
"""A server chooses its own URL. One with a query would cut our paths off."""
_LOGIN_STATUSES = frozenset((401, 403, 407))


@dataclass(slots=True)
class Turn:
    """One attempt of an operation that moves from node to node (`turns`)."""

    first: str | None = None
    """The node to begin with. None is the nearest."""
    answered: str | None = None


class Identity(NamedTuple):
    """Who a node says that it is."""

    genesis_id: str
    server: int


@dataclass(slots=True)
class Nodes:
    """The nodes that a client may ask, and what it has learnt about them."""

    nodes: list[str]
    """Their base URLs."""
    _: KW_ONLY
    pinned: bytes | None = None
    """The only genesis id to accept. None accepts the first one seen."""
    trust: Trust | None = None
    """The verifier of the ledger's proofs. Like `info`, it is None until `connect`."""
    info: rest.Info | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    """HTTP headers to add to the requests."""
    preferred: int = 0
    """The index of the nearest node, as the surveys have found it."""
    latency_ms: int = 0
    """A moving average of recent latency. Timeouts grow with it: under load, extra requests would not help."""
    demoted: dict[str, int] = field(default_factory=dict)
    """The URLs of the nodes that are asked last, each with the time (`Now`) at which that ends."""
    responsive: set[str] = field(default_factory=set)
    """The URLs of the nodes that answered their latest request."""
    silence_reported: bool = False
    """Whether the user has been told that no node answers."""
    only_given_nodes: bool = False
    """Whether the user forbids that other servers take the place of the given nodes."""
    members: Sequence[str] = ()
    """The validators' certified URLs."""
    standby: Sequence[str] = ()
    """Those of `members` that are not in `nodes` yet."""
    enlisted: frozenset[str] = frozenset()
    """Those of `nodes` that the user did not give."""
    link: Link = field(default_factory=Link, compare=False, repr=False)
    follows_nearest: bool = True
    """If False, the user's order stands. A simulated phone has it from the city's map."""
    first_survey: FirstSurvey | None = None
    """Set while a new client looks for its nearest node."""
    next_survey_ms: int = 0
    """When the client may next look for a nearer node (`Now`)."""
    surveyed_ms: int = 0
    """When it last measured all nodes."""
    is_new: bool = True
    """Whether it has yet to hear from f + 1 nodes."""
    identities: dict[str, Identity] = field(default_factory=dict)
    overtaken: set[str] = field(default_factory=set)
    """The nodes that were silent while a later one answered. They are asked after the others until they answer."""
    missed: dict[str, tuple[str, int]] = field(default_factory=dict)
    """By node, the path of a delivery that another node has made in its place, and when (`checkups`)."""
    misses: dict[str, int] = field(default_factory=dict)
    """By node, how many such deliveries there have been in a row."""
    turn: Turn | None = None
    """That of the operation whose flow is running at this moment."""
    tunnels: Mapping[int, str] = field(default_factory=dict)
    """By server id, the given URL that takes the place of the server's published one (`tunnels`)."""
    confirmed_urls: set[str] = field(default_factory=set)
    """The published URLs that need no tunnel, because their server has answered there."""
    shunned: set[str] = field(default_factory=set)
    """Those of `demoted` that an answer does not restore."""
    was_slow: bool = False
    """Whether a request has been slow since the nodes were last compared."""
    next_checkup_ms: int = 0
    """When they may be compared again (`Now`)."""
    next_clock_check_ms: int = 0
    """The same for their clocks."""

    @property
    def nearest_node(self) -> str:
        """The given node that is first by its round trip, whether or not it works."""
        if self.first_survey is not None and (best := self.first_survey.best) in self.nodes and self.is_own(best):
            return best
        url = self.nodes[self.preferred % len(self.nodes)]
        return self.nodes[0] if url in self.identities and not self.is_own(url) else url

    @property
    def given(self) -> list[str]:
        """The nodes that the user gave, in the user's order."""
        return [url for url in self.nodes if url not in self.enlisted]

    @property
    def has_choice(self) -> bool:
        return self.follows_nearest and len(self.nodes) - len(self.enlisted) > 1

    def put_first(self, url: str) -> None:
        if url in self.nodes and self.is_own(url):
            self.preferred = self.nodes.index(url)

    def identify(self, url: str, info: rest.Info) -> None:
        if url in self.nodes:
            self.identities[url] = Identity(info.genesis_id, info.server)

    def is_own(self, url: str) -> bool:
        """Whether a node says that it serves this client's consortium. Before the first use, any may."""
        identity = self.identities.get(url)
        return identity is not None and (self.pinned is None or identity.genesis_id == hex0x(self.pinned))

    def by_nearness(self) -> list[str]:
        """Return the given nodes, the nearest first."""
        first, measured = self.nearest_node, self.link.round_trips() if self.follows_nearest else {}
        others = [url for url in self.given if url != first]
        return [first, *ranked(others, {url: ms for url, ms in measured.items() if self.is_own(url)})]

    def witnesses(self) -> list[str]:
        """Return the nodes whose silence means that the client is offline. Before `connect` it means a wrong address."""
        return [] if self.trust is None else [*self.nodes, *self.standby]

    def learn_members(self, urls: Iterable[str]) -> None:
        """Remember the validators' certified URLs, for the case that all nodes fail."""
        if not self.only_given_nodes:
            self.members = tuple(dict.fromkeys(filter(_PLAIN_URL.fullmatch, urls)))
            self.standby = [url for url in self.members if url not in self.nodes]

    def count_distinct(self, urls: set[str]) -> int:
        """Return how many servers these nodes are at least. A given URL may be another name of an enlisted node."""
        given = urls.intersection(self.nodes) - self.enlisted
        return max(len(given), len(urls.intersection(self.members)))

    def known(self) -> tuple[Trust, rest.Info]:
        """Return the consortium's `Trust` and `Info`. Raises Unavailable before `connect`."""
        if self.trust is None or self.info is None:
            raise errors.Unavailable("not connected yet")
        return self.trust, self.info

    def urls_in_order(self, first: str | None = None) -> list[str]:
        """Return the nodes in the order in which to ask them, or with `first` in the same circle from there."""
        order = self.nodes if len(self.nodes) == 1 else list(dict.fromkeys((*self.by_nearness(), *self.nodes)))
        order = sorted(order, key=lambda url: url in self.overtaken)
        start = order.index(first) if first in order else 0
        return sorted(order[start:] + order[:start], key=lambda url: url in self.demoted)

    def ask_order(self) -> list[int]:
        """Return the indices of the nodes in the order in which the running operation asks them."""
        return [self.nodes.index(url) for url in self.urls_in_order(self.turn.first if self.turn else None)]

    @property
    def first_node(self) -> str:
        """The node to ask first."""
        return self.nodes[self.ask_order()[0]]

    def restore(self, base: str) -> None:
        """End the demotion of a node that has answered."""
        self.overtaken.discard(base)
        if base not in self.shunned:
            self.demoted.pop(base, None)


def ask(
    nodes: Nodes,
    method: str,
    path: str,
    body: bytes | None = None,
    *,
    content_type: str = "application/json",
    headers: Mapping[str, str] | None = None,
    node: str | None = None,
    timeout_ms: int = 15_000,
    once: bool = False,
) -> Flow[Reply]:
    """Send a request to `node`, or to the known nodes in turn, and return the first 2xx reply.

    While a node is late, the next one is asked as well, so the request must be idempotent. Network errors and the
    statuses 429, 503 and 504 are retried for a few passes over the nodes. Any other error is raised as its typed error,
    but only if no node succeeds, because a single node may be behind or lie.

    `once` allows only one pass, except that busy nodes are still retried.

    A client's first request is preceded by `connect`, so that nothing else is sent before the consortium is checked.
    """
    request = Http(method, path, body, content_type, headers or {}, timeout_ms)
    among = None if node is None else [node]
    accepted = yield from ask_several(nodes, request, lambda reply: reply, among=among, single_pass=once)
    _, first_reply = accepted[0]
    return first_reply


def ask_several[T](
    nodes: Nodes,
    request: Http,
    accept: Callable[[Reply], T],
    *,
    enough: int = 1,
    among: Sequence[str] | None = None,
    first_node: str | None = None,
    long_poll_ms: int = 0,
    single_pass: bool = False,
) -> Flow[Sequence[tuple[str, T]]]:
    """Like `ask`, but return up to `enough` accepted answers as pairs of node URL and value, and at least one.

    `request.url` is a path. `accept` converts a reply to a value, and raises EdgoraError if the reply is malformed or
    fails verification. `among` replaces the known nodes; its URLs are asked in the given order. `first_node` is asked
    before them. `long_poll_ms` is how long a node may hold the request; the next node is asked that much later.
    `single_pass` is the `once` of `ask`.
    """
    if nodes.trust is None and request.url != _INFO_PATH:
        yield from connect(nodes)
    failed_passes = busy_wait_ms = 0
    while True:
        yield from _restore_demoted(nodes)
        if nodes.standby and nodes.demoted.keys() >= set(nodes.nodes):
            yield from enlist_standby(nodes)
        has_standby = among is None and bool(nodes.standby)
        urls = among or [nodes.nodes[index] for index in nodes.ask_order()]
        if first_node is not None:
            urls = list(dict.fromkeys((first_node, *urls)))
        began_ms = yield Now()
        # The first pass of a plain GET gives up early, so that the user soon learns of silent nodes.
        short_timeout_ms = max(_SILENCE_MS, 8 * nodes.latency_ms)
        is_plain_get = request.method == "GET" and not (long_poll_ms or single_pass)
        gives_up_early = is_plain_get and failed_passes == 0 and short_timeout_ms < request.timeout_ms
        timed_request = request._replace(timeout_ms=short_timeout_ms) if gives_up_early else request
        if has_standby:
            timed_request = request._replace(timeout_ms=min(request.timeout_ms, long_poll_ms + short_timeout_ms))
        # A new client cannot tell which nodes are near. A first use takes its consortium from the user's first node.
        is_verified = enough > 1 or (request.url == _INFO_PATH and nodes.pinned is not None)
        fans_out = nodes.is_new and nodes.has_choice and is_verified and among is None and len(urls) > enough
        accepted, problems = yield from _run_pass(
            nodes, timed_request, accept, urls, enough, long_poll_ms, fans_out=fans_out and is_plain_get
        )
        if accepted:
            nodes.silence_reported = False
            if among is None and nodes.turn is not None:
                nodes.turn.answered, _ = accepted[0]
            if nodes.has_choice and any(isinstance(problem, errors.NotFound) for problem in problems):
                nodes.was_slow = True  # one node may lag
            return accepted
        error = _best_error(problems)
        if has_standby and isinstance(error, errors.Unavailable) and not nodes.link.is_offline:
            yield from enlist_standby(nodes)
            continue
        busy = next((problem for problem in problems if isinstance(problem, errors.TooMany)), None)
        transient = isinstance(error, errors.Unavailable | errors.TooMany)
        if transient:
            may_wait, max_wait_ms = busy_wait_ms < _BUSY_BUDGET_MS, _BUSY_BUDGET_MS // 2
        else:  # another node has refused the request, so wait only once
            may_wait, max_wait_ms = busy_wait_ms <= 0, _BUSY_RETRY_MS
        if busy is not None and may_wait:  # the busy node may yet accept the request
            wait_ms = min(busy.retry_after_s * 1000, max_wait_ms)
            busy_wait_ms += wait_ms
            yield Pause(wait_ms)
            continue
        failed_passes += 1
        if single_pass or not transient or failed_passes == _ROUNDS:
            raise error
        unreachable = isinstance(error, errors.NoAnswer)
        if unreachable and not nodes.silence_reported and (yield Now()) - began_ms >= _SILENCE_MS:
            nodes.silence_reported = True
            yield Tell("waiting", SILENCE_MESSAGE)
        yield Pause(_PAUSE_MS * failed_passes)


def enlist_standby(nodes: Nodes) -> Flow[None]:
    """From now on, ask the validators that stood by as well. Those that have left or moved since are dropped."""
    if not nodes.standby:
        return
    kept = [url for url in nodes.nodes if url in nodes.members or url not in nodes.enlisted]
    nodes.enlisted = nodes.enlisted.intersection(kept).union(nodes.standby)
    nodes.nodes, nodes.standby = [*kept, *nodes.standby], ()
    nodes.overtaken.update(kept)
    yield Tell("waiting", f"{shown_url(nodes.nodes[0])} is in trouble; asking the other validators too")


def _run_pass[T](
    nodes: Nodes,
    request: Http,
    accept: Callable[[Reply], T],
    urls: Sequence[str],
    enough: int,
    long_poll_ms: int,
    *,
    fans_out: bool,
) -> Flow[tuple[list[tuple[str, T]], list[errors.EdgoraError]]]:
    """Make one pass over `urls`. Return the accepted (URL, value) pairs and the other nodes' errors."""
    accepted: list[tuple[str, T]] = []
    problems: list[errors.EdgoraError] = []
    headers = {**nodes.headers, **request.headers}
    while urls and len(accepted) < enough:
        requests = [request._replace(url=base + request.url, headers=headers) for base in urls]
        began_ms, outages = (yield Now()), nodes.link.outages
        hedge_delay_ms = min(long_poll_ms + max(_MIN_HEDGE_MS, 2 * nodes.latency_ms), _MAX_HEDGE_MS)
        hedge_delay_ms += 2 * nodes.link.round_trip_ms()
        answers: Mapping[int, Reply | Unreachable | None]  # by index in `urls`, only for the nodes that were asked
        wanted = min(enough - len(accepted), len(urls))
        answers = yield Race(requests, wanted, TIE_MS if fans_out else hedge_delay_ms, fans_out)
        took_ms = (yield Now()) - began_ms
        is_small = isinstance(first := answers.get(0), Reply) and len(first.body) <= LARGE_REPLY_BYTES
        is_query = request.method in {"GET", "POST"} and not long_poll_ms
        if is_small and is_query and not nodes.link.was_down_since(outages):
            nodes.latency_ms = (3 * nodes.latency_ms + took_ms) // 4
        is_judged = not (fans_out or nodes.link.was_down_since(outages))
        if is_judged and _was_slow(request, first, took_ms - long_poll_ms):
            nodes.was_slow = True
        last_good = max((i for i, each in answers.items() if isinstance(each, Reply) and each.status < 300), default=0)
        for index, reply in answers.items():
            base = urls[index]
            request_line = f"{request.method} {requests[index].url}"
            if reply is None:  # late but perhaps healthy, so it is not demoted
                if is_judged and index < last_good and base in nodes.nodes:
                    nodes.overtaken.add(base)
                continue
            if isinstance(reply, Unreachable):
                problem: errors.EdgoraError = errors.NoAnswer(
                    f"{request_line}: {reply.reason}", field="node", fix=_UNREACHABLE_FIX
                )
            elif reply.status in _LOGIN_STATUSES and base in nodes.enlisted:  # the user has no login there
                problem = errors.NoAnswer(f"{request_line}: HTTP {reply.status}", field="node", fix=_UNREACHABLE_FIX)
            elif reply.status >= 300:  # it refuses, but it works, so it is not demoted
                nodes.restore(base)
                problems.append(error_of(reply, request_line))
                continue
            else:
                try:
                    accepted.append((base, (yield from _accept_reply(nodes, base, accept, reply))))
                except errors.EdgoraError as invalid:
                    problem = invalid
                else:
                    nodes.restore(base)
                    nodes.responsive.add(base)
                    continue
            problems.append(problem)
            if not isinstance(reply, LinkDown):
                yield from demote_node(nodes, base)
        urls = [base for index, base in enumerate(urls) if index not in answers]
    return accepted[:enough], problems


def _was_slow(request: Http, answer: Reply | Unreachable | None, took_ms: int) -> bool:
    """Whether a node was overtaken by the next, or took long for a small exchange."""
    size = len(request.body or b"") + (len(answer.body) if isinstance(answer, Reply) else 0)
    return answer is None or (took_ms > SLOW_MS and size <= LARGE_REPLY_BYTES)


def _accept_reply[T](nodes: Nodes, base: str, accept: Callable[[Reply], T], reply: Reply) -> Flow[T]:
    """Return `accept(reply)`. If that needs the validators of a later epoch, fetch them and try again."""
    while True:
        try:
            return accept(reply)
        except LaterEpoch as later:
            yield from learn_epochs(nodes, later.epoch, base)


def learn_epochs(nodes: Nodes, epoch: int, first_node: str | None = None) -> Flow[None]:
    """Fetch and verify the handovers up to `epoch`, so that its validators are known.

    `first_node` is the node to ask first. Raises Untrusted if no node has a valid handover.
    """
    trust, _ = nodes.known()
    while trust.epoch < epoch:
        wanted = trust.epoch + 1

        def check(reply: Reply, wanted: int = wanted) -> None:
            if trust.epoch < wanted:  # otherwise a concurrent flow has already learnt this epoch
                trust.add_handover(decode_reply(reply, rest.EpochInfo).handover or "")

        try:
            yield from ask_several(
                nodes, Http("GET", f"/v1/epochs/{wanted}"), check, first_node=first_node, single_pass=True
            )
        except errors.NotFound:
            raise LaterEpoch(epoch) from None


def _best_error(problems: Sequence[errors.EdgoraError]) -> errors.EdgoraError:
    """Choose the most informative error: a specific refusal, else NotFound, else an unavailable or busy node."""
    refusals = [problem for problem in problems if not isinstance(problem, errors.Unavailable | errors.TooMany)]
    specific = [problem for problem in refusals if not isinstance(problem, errors.NotFound)]
    candidates = specific or refusals or problems
    return candidates[0] if candidates else errors.NoAnswer("no node given", field="node")


def demote_node(nodes: Nodes, base: str) -> Flow[None]:
    """Move a node to the end of the order for `_DEMOTION_MS`, unless the client is offline."""
    if nodes.link.is_offline:
        return
    nodes.responsive.discard(base)
    nodes.confirmed_urls.discard(base)
    until_ms = (yield Now()) + _DEMOTION_MS
    nodes.demoted[base] = max(until_ms, nodes.demoted.get(base, 0))


def shun_node(nodes: Nodes, base: str, reason: str) -> Flow[None]:
    """Move a node to the end of the order for `_SHUNNING_MS`. `reason` goes on from its URL."""
    until_ms, is_news = (yield Now()) + _SHUNNING_MS, base in nodes.nodes and base not in nodes.shunned
    nodes.demoted[base] = until_ms
    nodes.shunned.add(base)
    if is_news:
        yield Tell("waiting", f"{shown_url(base)} {reason}; asking other nodes first")


def _restore_demoted(nodes: Nodes) -> Flow[None]:
    """Restore the nodes whose demotion is over to their normal place in the order."""
    if nodes.demoted:
        now_ms = yield Now()
        nodes.demoted = {base: until_ms for base, until_ms in nodes.demoted.items() if until_ms > now_ms}
        nodes.shunned.intersection_update(nodes.demoted)


def get[R](nodes: Nodes, path: str, kind: type[R], node: str | None = None) -> Flow[R]:
    """Fetch any resource of the REST API.

    path: The resource's path, such as "/v1/status".
    kind: The resource's class in `edgora.wire.rest`.
    node: The base URL of the node to ask. With None, the client's nodes are asked in turn.
    """
    among = None if node is None else [node]
    accepted = yield from ask_several(nodes, Http("GET", path), partial(decode_reply, kind=kind), among=among)
    _, resource = accepted[0]
    return resource


def decode_reply[R](reply: Reply, kind: type[R]) -> R:
    """Decode a JSON reply as `kind`. Raises Unavailable if that fails, as it may with a node of another version."""
    try:
        return msgspec.json.decode(reply.body, type=prepared(kind))
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise Unreadable(f"the node's answer is not a {kind.__name__}: {error}") from None


def connect(nodes: Nodes) -> Flow[rest.Info]:
    """Fetch the consortium's genesis document and return the platform's description.

    The client's first request does this automatically. From then on the client accepts only this consortium, and
    connecting again keeps all that it has verified. If you gave a `genesis_id` and a node answers for another
    consortium, the client drops that node and asks the next. Raises Untrusted if no node is left.
    """
    all_nodes = list(nodes.nodes)
    while True:
        try:
            request, accept = Http("GET", _INFO_PATH), partial(decode_reply, kind=rest.Info)
            first_node = nodes.nodes[0] if nodes.pinned is None else None
            ((url, info),) = yield from ask_several(nodes, request, accept, first_node=first_node)
        except (errors.NoRoute, errors.NotANode, Unreadable) as error:
            detail = f"{shown_url(nodes.first_node)} does not answer like a node: {error.detail}"
            raise type(error)(detail, field="node", fix=NOT_A_NODE_FIX) from None
        try:
            trust = Trust.from_document(unhex(info.genesis), nodes.pinned)
            break
        except errors.Refused:
            if nodes.nodes == [url]:  # a concurrent flow may have dropped this node, and left a good one
                nodes.nodes = all_nodes
                raise
            nearest, nodes.nodes = nodes.nearest_node, [base for base in nodes.nodes if base != url] or nodes.nodes[:1]
            nodes.preferred = 0
            nodes.put_first(nearest)
    is_first_use = nodes.pinned is None
    # Flows under way note their proofs in the `Trust` that they began with, so it is never replaced.
    nodes.pinned, nodes.info, nodes.trust = trust.id, info, nodes.trust or trust
    nodes.identify(url, info)
    if is_first_use:
        yield Tell("trust", f"first use: trusting consortium {hex0x(trust.id)} on the node's word")
    return info


def weak_quorum_size(nodes: Nodes) -> int:
    """Return f + 1, the fewest nodes sure to include an honest one. Ask as many, and an old proof is found out."""
    trust, _ = nodes.known()
    return max_faulty(len(trust.validators)) + 1


def is_reachable(nodes: Nodes, base: str) -> Flow[bool]:
    """Return whether a node answers within `PROBE_TIMEOUT_MS`. A `responsive` node is not probed."""
    if base in nodes.responsive:
        return True
    reply = yield Http("GET", base + _INFO_PATH, None, headers=nodes.headers, timeout_ms=PROBE_TIMEOUT_MS)
    if isinstance(reply, Unreachable):
        yield from demote_node(nodes, base)
        return False
    if reply.status >= 300:
        return False
    nodes.responsive.add(base)
    return True
