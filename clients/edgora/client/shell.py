"""The base class of the blocking and the asynchronous client: their settings, and the steps that both perform alike.

A flow is a generator that holds the protocol's logic. It yields steps, such as a request, and a client performs them.
"""

import asyncio
import inspect
import logging
import os
import sys
import threading
import time
from collections.abc import Callable, Sequence
from copy import copy
from pathlib import Path
from typing import Any, Self, get_args

import httpx2

from edgora.client.account.budget import Budget
from edgora.client.account.session import Session
from edgora.client.deadlines import checked_timeout
from edgora.client.keys.claims import Claims, claims_of
from edgora.client.keys.file_memory import FileMemory
from edgora.client.keys.home import Pins, journal_path, open_key
from edgora.client.keys.trust import Trust, hex0x, unhex
from edgora.client.keys.wallet import Wallet
from edgora.client.limits import Limits
from edgora.client.network.exchange import Logins
from edgora.client.network.link import MIN_RATE
from edgora.client.network.nodes import SILENCE_MESSAGE
from edgora.client.network.steps import (
    Done,
    Entropy,
    Http,
    Now,
    OpenLock,
    ReadJournal,
    Step,
    Tell,
    UnixTime,
    WriteJournal,
)
from edgora.client.network.urls import node_urls
from edgora.client.tasks.journal import Journal, MemoryJournal
from edgora.client.tasks.stored.database import writing
from edgora.outbound.clients import ENDLESS
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.urls import LOCAL_NODES, without_userinfo

_log = logging.getLogger("edgora.client")
_SOCKET_MARGIN_S = 15
MAX_CONNECTIONS = 100
MAX_IDLE = 20
KEEPALIVE_S = 4.0
"""How long an idle connection is reused. A proxy may close its own after 5 s, which could lose a request sent then."""
_LIMITS = httpx2.Limits(
    max_connections=MAX_CONNECTIONS, max_keepalive_connections=MAX_IDLE, keepalive_expiry=KEEPALIVE_S
)
_MAX_EVENT_BYTES = 256 * 1024
"""The limit of one event from a node. Those of a task have a few hundred bytes."""


class Shell[
    HttpClient: (httpx2.Client, httpx2.AsyncClient),
    Mutex: (threading.Lock, asyncio.Lock),
    LockResult,
    OpenMaps,
    Sockets,
]:
    """A client of an Edgora platform. It submits tasks, pays for them, and verifies their results.

    nodes: One base URL or several, for failover. Inputs go to the first, until another of them is clearly nearer. With
    None, the client works like the command line: with the nodes in EDGORA_NODE or else the local ones, and with the key,
    the journal and the pinned consortium in `~/.edgora`.
    wallet: Your keys. With None and `nodes`, the client generates new keys and does not save them.
    genesis_id: The id of the only consortium to accept, in 0x-hex. With None, the client trusts the first node that
    answers, and reports that to `on_progress`.
    journal: Pass `Journal(path)` to be able to `resume` after a crash. With None and `nodes` or a `wallet`, the
    journal is kept in memory.
    on_progress: A callback that receives each progress message as a `Tell`.
    open_lock: A callback that calls the contract's `open` and waits until it is mined. Orders with `lock=True` need it.
    The client does not see the chain, so the callback should first call `edgora.contracts.known.check_code`.
    http: Your own httpx2 client, for example with a client certificate. You have to close it yourself. Its headers
    go to every server, so put a login for one node into that node's URL.
    inside: Set this if the client runs inside the deployment's network, to use the servers' internal addresses.
    on_done: A callback that receives a `Done`, with the start and end time, after each submission and delivery.
    budget: The most to pay for all operations together.
    only_given_nodes: Whether to wait for `nodes` when they all fail, and to choose no other source, which can read the
    input. Otherwise the client goes on with the other validators. With None, EDGORA_ONLY_GIVEN_NODES decides.
    unpickle: Whether to unpickle the results that would otherwise be `Opaque`. A server can then run any code on your machine.
    verify: As in `limited`, for all operations. It does not concern TLS.
    servers: The same. `unpickle` rules out "any".
    """

    _new_http: Callable[..., HttpClient]
    _mutex_class: type[Mutex]
    _pool_limits = _LIMITS
    _timeout_s: float | None = None

    def __init__(
        self,
        nodes: str | Sequence[str] | None = None,
        wallet: Wallet | None = None,
        *,
        genesis_id: str | None = None,
        journal: MemoryJournal | None = None,
        on_progress: Callable[[Tell], None] | None = None,
        open_lock: Callable[[OpenLock], LockResult] | None = None,
        http: HttpClient | None = None,
        inside: bool = False,
        on_done: Callable[[Done], None] | None = None,
        budget: Budget | None = None,
        only_given_nodes: bool | None = None,
        unpickle: bool = False,
        verify: bool | None = None,
        servers: str | None = None,
    ) -> None:
        if type(unpickle) is not bool:
            raise Refused(f"unpickle is {unpickle!r:.60}", field="unpickle", fix="give True or False")
        if not isinstance(budget, Budget | None):
            raise Refused(f"budget is {budget!r:.60}", field="budget", fix='give one such as Budget("0.01 ether")')
        self._limits = Limits(unpickle=unpickle).tightened({"verify": verify, "servers": servers})
        self._pins: Pins | None = None
        """Where the consortium is still to be pinned."""
        self._own_journal: Journal | None = None
        if nodes is None:
            nodes = node_urls(os.environ.get("EDGORA_NODE", "").split() or LOCAL_NODES)
            self._pins, self._pinned_node = Pins(), nodes[0]
            genesis_id = genesis_id or self._pins.binding(nodes[0])
            if wallet is None:
                wallet, key = open_key(None, lambda sentence: sys.stderr.write(f"edgora: {sentence}\n"))
                if journal is None:
                    journal = self._own_journal = Journal(journal_path(key))
        pinned = None if genesis_id is None else unhex(genesis_id)
        urls = node_urls(nodes)
        self._logins = Logins(urls)
        self.session = Session(
            [without_userinfo(url) for url in urls],
            wallet or Wallet.generate(),
            pinned=pinned,
            inside=inside,
            budget=budget,
            only_given_nodes=_is_restricted(only_given_nodes),
            opens_locks=open_lock is not None,
            reports_progress=on_progress is not None,
            files=FileMemory(Path(f"{journal.path}.files") if isinstance(journal, Journal) else None),
            open_runs=claims_of(journal.path.resolve()) if isinstance(journal, Journal) else Claims(),
        )
        self._member_pins = self._pins
        """Where the validators' URLs are saved."""
        if self._pins is not None:
            self.session.learn_members(self._pins.members_of(self._pinned_node))
        self._saved_members = self.session.members
        self.journal = journal or MemoryJournal()
        self._handover = journal.handover() if isinstance(journal, Journal) else None
        self._maps = self._new_maps()
        self._ready_models: dict[str, Any] = {}
        self._on_progress = on_progress
        self._on_done = on_done
        self._lock_opener = open_lock
        # `ReplyBody` limits each reply, so that the limit holds with a user's own HTTP client too.
        self._http: HttpClient = http or self._new_http(limits=self._pool_limits, max_reply_bytes=None)
        self._owns_http = self.session.owns_http = http is None
        self._sockets = self._new_sockets()
        self._signing_mutex: Mutex = self._mutex_class()  # see `steps.AcquireMutex`

    def limited(self, **limits: Any) -> Self:
        """Return this client with limits that hold for each of its operations, from `call` and `map` to `submit`.

        Where an operation has a limit of its own, the tighter one holds. This client keeps its limits. The two share
        all else, so closing either closes both. Raises Refused for a wrong limit.

        seconds: The most processor time of a task.
        memory: The most memory of a task, in bytes or as "1GB".
        max_cost: The most to pay for one operation, in wei or as "0.001 ether". A map or an executor is one.
            Against a lying quorum it bounds each task's highest cost and not their sum, as a `Budget` does.
        max_price: The highest price to offer, in gwei per Mfuel, or "lowest" for that of the cheapest server.
        price: The price to offer, unless an operation names its own.
        verify: With False, a result is one server's word. By default f + 1 servers compute it, and each is paid.
        With True, no operation can turn that off, and channels are refused, because they answer before the check.
        deadline: Stop a task after this many seconds, its check included, and do not repeat it.
        timeout: Raise TimeoutError this many seconds after a call, even offline, and cancel as Ctrl-C would, in the background.
        It holds for a whole map or executor, and for each call of a channel. Only `limited` takes it.
        runtime: Where Python runs: "sandbox", "native", or an environment by its name. By default it is the sandbox
        unless the code needs a C extension or threads, or is given a value of numpy. "sandbox" also holds for ONNX models.
        cores: How many cores of one server each Python task reserves and pays for. With more than one, it runs natively.
        expected_seconds: How long a native call takes, if you know. Its first attempt then gets eight times as long.
        accept_differences: Return Python's results even where they may differ from those at home, as after a missed file.
        servers: With "any", a task with `verify=False` may go to any seller. By default only validators and admitted
        servers can read input and result, and with "members", no operation can change that.
        """
        other = copy(self)
        if (timeout := limits.pop("timeout", None)) is not None:
            seconds = checked_timeout(timeout)
            other._timeout_s = min(seconds, self._timeout_s or seconds)  # noqa: SLF001 - of the same class
        other._limits = self._limits.tightened(limits)  # noqa: SLF001 - of the same class
        return other

    def detach(self) -> None:
        """Prepare for a restart. From now on, runs and maps that are interrupted leave their tasks running.

        Once this client is closed, the next one with its `Journal` goes on from there, as after a kill.
        """
        self.session.is_detached = True
        self._leave_results()

    def _leave_results(self) -> None:
        if self._handover is not None:
            self._handover.leave()

    def _new_maps(self) -> OpenMaps:
        raise NotImplementedError  # each of the two clients has its own kind

    def _new_sockets(self) -> Sockets:
        raise NotImplementedError

    @property
    def wallet(self) -> Wallet:
        """Your keys."""
        return self.session.wallet

    @property
    def trust(self) -> Trust:
        """What the client has verified of the consortium. It is there once the client has connected."""
        return self.session.known()[0]

    def _close_journal(self) -> None:
        """From now on, an equal call does not take up the results that this client has got, unless it leaves them."""
        if self._handover is not None:
            self._handover.close()
        if self._own_journal is not None:
            self._own_journal.close()

    def _open_lock(self, step: OpenLock) -> LockResult:
        if self._lock_opener is None:
            raise Unavailable("this client was given no way to call the contract", field="lock", fix="pass open_lock=")
        return self._lock_opener(step)

    def _event_arguments(self, url: str, after: int) -> dict[str, Any]:
        """Return the keyword arguments for httpx2's `sse`, to read the events after the id `after`."""
        limits = {"max_event_size": _MAX_EVENT_BYTES, "extensions": ENDLESS}
        return {"headers": {"Last-Event-ID": str(after)}, **limits, **self._logins.arguments(url)}

    def _perform_common(self, step: Step) -> Any:
        """Perform a step that is the same in both clients, and return its answer."""
        if self._pins is not None and (trust := self.session.trust) is not None:
            pins, self._pins = self._pins, None
            with writing("the consortium cannot be pinned", "EDGORA_HOME"):
                pins.pin(self._pinned_node, hex0x(trust.id))
                pins.save_genesis(trust.genesis)
        if self._member_pins is not None and self.session.members != self._saved_members:
            self._saved_members = self.session.members
            self._member_pins.save_members(self._pinned_node, self._saved_members)
        match step:
            case Now():
                return now_ms()
            case UnixTime():
                return time.time_ns() // 1_000_000
            case Entropy(octets):
                return os.urandom(octets)
            case WriteJournal(task, stage, fields):
                if self._handover is not None and fields.get("closed") is True and not fields.get("returned"):
                    self._handover.add(task)
                self.journal.note(task, stage, fields)
            case ReadJournal():
                return self.journal.entries()
            case Tell() if self._on_progress is not None:
                self._on_progress(step)
            case Tell(stage="installing") if sys.stderr is not None:  # minutes of silence would look like a fault
                sys.stderr.write(f"edgora: {''.join(filter(str.isprintable, step.sentence))}\n")
            case Tell() if step.sentence.startswith(SILENCE_MESSAGE):
                _log.warning("edgora: %s", step.sentence)
            case Done() if self._on_done is not None:
                self._on_done(step)
        return None


def _is_restricted(only_given_nodes: object) -> bool:
    """Return the argument, or else its variable. Raises Refused for an unclear value, since privacy depends on it."""
    field, value = "only_given_nodes", only_given_nodes
    if value is None:
        field, value = "EDGORA_ONLY_GIVEN_NODES", os.environ.get("EDGORA_ONLY_GIVEN_NODES") or False
    if (word := str(value).lower()) not in {"true", "1", "false", "0"}:
        raise Refused(f"{field} is {value!r:.60}", field=field, fix="give true or false")
    return word in {"true", "1"}


def now_ms() -> int:
    """Return the monotonic clock in milliseconds."""
    return time.monotonic_ns() // 1_000_000


def loop_ms() -> int:
    """Return the running event loop's clock in milliseconds. The asynchronous client's waits pass by this clock."""
    return int(asyncio.get_running_loop().time() * 1000)


def request_arguments(step: Http) -> dict[str, Any]:
    """Convert an `Http` step to keyword arguments for httpx2's `request`."""
    headers = dict(step.headers)
    if step.body is not None:
        headers["Content-Type"] = step.content_type
    return {
        "method": step.method,
        "url": step.url,
        "content": step.body,
        "headers": headers,
        # The race decides when to give up. This only ends the thread of a request that it has abandoned.
        "timeout": step.timeout_ms / 1000 + _SOCKET_MARGIN_S + 8 * len(step.body or b"") / MIN_RATE,
    }


def copy_signature[Method: Callable[..., Any]](method: Method, flow: Callable[..., Any]) -> Method:
    """Copy a flow's name, docstring and signature to the client method that runs it, so that `help` shows them."""
    signature = inspect.signature(flow)
    session, *arguments = signature.parameters.values()
    result = get_args(signature.return_annotation)[-1]  # the T of Flow[T]
    method.__name__, method.__doc__ = flow.__name__, flow.__doc__
    self_parameter = session.replace(name="self", annotation=inspect.Parameter.empty)
    method_signature = signature.replace(parameters=[self_parameter, *arguments], return_annotation=result)
    vars(method)["__signature__"] = method_signature
    return method
