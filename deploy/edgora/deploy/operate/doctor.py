"""Checks whether this machine can run a node, and whether running nodes sell and are paid. Changes nothing."""

import asyncio
import os
import shutil
import statistics
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path

import httpx2
import msgspec

from edgora.adapters.chain.anvil_chain import ANVIL_INSTALL_COMMAND, find_anvil
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.adapters.disk.durable import describe_durability
from edgora.adapters.net.dial import connect
from edgora.adapters.net.loopback import describe_listener, is_port_free
from edgora.compute.generations import NEWEST, PORTABLE_FIX, generation_of, id_in, target_of
from edgora.compute.meter import calibrated_speed, ordinary_speed
from edgora.compute.runtimes.classic.engine import ENGINE
from edgora.deploy.operate.ledger_verdict import judge_ledger
from edgora.deploy.operate.native_classes import shortfalls
from edgora.deploy.operate.votes import OPEN_NOTICE
from edgora.foundation.decoding import prepared
from edgora.foundation.fsync import sync
from edgora.node.host.machine import this_machine
from edgora.outbound.clients import async_http_client, describe
from edgora.reading.user_files import denial_fix
from edgora.wire import rest
from edgora.wire.chain.development import is_for_development
from edgora.wire.consortium.genesis import LinkEndpoint
from edgora.wire.errors import EdgoraError
from edgora.wire.market.transactions import MAX_SERVERS
from edgora.wire.problems import error_from_response
from edgora.wire.tasks.classes import short_name
from edgora.wire.troubles import Trouble
from edgora.wire.urls import redact, shown_url, split_urls
from edgora.wire.versions import rules_trouble

_MAX_SKEW_MS = 1_000
"""A clock offset this large between a node and this machine is an error."""
_MIN_FREE_BYTES = 2 * 1024**3
_TIMED_WRITES = 32
"""How many synced writes are timed to measure the disk."""
_SLOW_SYNC_MS = 20
"""A median latency of synced writes above this gives a warning."""
_MAX_HEAD_AGE_S = 60
"""A warning is given if the time of the chain's latest block differs from the local clock by more than this."""
_FAR_PRIMARY_MS = 40
"""A primary is far if the round trip to it is this much longer than that to a quorum, and over twice as long."""
_MAX_ROUND_TRIP_MS = 60_000
_IF_REPLACED = "If it has been replaced, leave it off: a new node enters through any running one, with --join URL"
_LINK_FIX = f"start its node, or open the port to the other servers. {_IF_REPLACED}"
_NODE_FIX = f"start it, or look into its log. {_IF_REPLACED}"


class Finding(msgspec.Struct):
    """The result of one check. `verdict` is "ok", "warn" (works, but needs attention) or "bad" (will not work)."""

    name: str
    verdict: str
    sentence: str
    fix: str | None = None
    numbers: Mapping[str, int | float | str] = {}

    def __post_init__(self) -> None:
        self.name, self.sentence = redact(self.name), redact(self.sentence)  # they name the URLs that were checked


def _finding(name: str, verdict: str, trouble: Trouble) -> Finding:
    return Finding(name, verdict, trouble.cause, trouble.fix or None)


def _check_port(port: int) -> Finding:
    if is_port_free(port):
        return Finding(f"port {port}", "ok", f"127.0.0.1:{port} is free")
    fix = "stop it, or set other ports (scenario: ports; compose: EDGORA_NODE<i>_PORT, EDGORA_CHAIN_PORT)"
    return Finding(f"port {port}", "warn", f"127.0.0.1:{port} is taken by {describe_listener(port)}", fix)


def _check_disk(folder: Path) -> Finding:
    """Check the disk of `folder`, or of its nearest existing parent."""
    folder = next(path for path in (folder, *folder.absolute().parents) if os.path.isdir(path))  # noqa: PTH112 - Path.is_dir raises if it is denied
    if not os.access(folder, os.W_OK | os.X_OK):
        cure = denial_fix(folder, os.W_OK | os.X_OK) or "name the node's own folder with --home"
        return Finding("disk", "warn", f"not measured: you may not write to {folder}", cure)
    free = shutil.disk_usage(folder).free
    times = []
    with tempfile.TemporaryFile(dir=folder) as file:
        for _ in range(_TIMED_WRITES):
            start = time.perf_counter()
            file.write(bytes(65_536))
            file.flush()
            sync(file.fileno())
            times.append(1000 * (time.perf_counter() - start))
    median, worst = statistics.median(times), max(times)
    verdict, fix = "ok", None
    if free < _MIN_FREE_BYTES:
        verdict, fix = "bad", "free at least 2 GiB: a node that cannot write stops"
    elif median > _SLOW_SYNC_MS:
        verdict, fix = "warn", "every vote waits for the disk; a faster one shortens each block"
    synced = f"64 KiB synced in {median:.2f} ms (worst {worst:.1f} ms) {describe_durability()}"
    numbers = {"free_octets": free, "sync_ms_p50": round(median, 3), "sync_ms_max": round(worst, 3)}
    return Finding("disk", verdict, f"{free / 1e9:.1f} GB free in {folder}; {synced}", fix, numbers)


def _check_speed(slots: int, advertised: int) -> Finding:
    """Measure a core, and what each of `slots` paced tasks gets at worst. Compare that with the `advertised` speed."""
    speed, core_speed, machine = calibrated_speed(slots), ordinary_speed(), this_machine()
    sentence = (
        f"{machine.millicores / 1000:g} cores of {core_speed:,} fuel/s on ordinary code, and "
        f"{machine.memory_bytes / 2**30:.1f} GiB; paced, {speed:,} fuel/s in each of {slots} slots, whatever a module does"
    )
    numbers = {"fuel_per_s": speed, "slots": slots, "core_fuel_per_s": core_speed, **asdict(machine)}
    if advertised <= speed:
        return Finding("speed", "ok", sentence, numbers=numbers)
    sentence += f"; the scenario here says {advertised:,}, but nodes sell no more than they measure"
    fix = f"set speed of its [[servers]] to at most {speed}"
    return Finding("speed", "warn", sentence, fix, numbers)


def _check_engine(genesis_engine: str | None) -> Finding:
    own = id_in(NEWEST if genesis_engine is None else generation_of(genesis_engine), ENGINE)
    if genesis_engine in {None, own}:
        return Finding("engine", "ok", f"WASM engine {own}")
    sentence = f"this machine runs {own}, the consortium began with {genesis_engine}"
    fix = "unless its validators have moved to this one, install that version and build of wasmtime; --node asks them"
    if target_of(own) != target_of(genesis_engine or ""):
        fix = f"unless its validators have moved already: {PORTABLE_FIX}"
    return Finding("engine", "warn", sentence, fix)


def _check_engines(url: str, info: rest.Info, status: rest.Status) -> Finding:
    """Compare a running node's engines with those that count."""
    if trouble := status.trouble("engine_trouble"):
        return _finding(f"engines of {url}", "bad", trouble)
    counting = ", ".join(  # the engine of a class is its mark, and then a long tariff
        f"{short_name(runtime.name)}: {str(runtime.engine).split()[0] if runtime.model else runtime.engine}"
        for runtime in info.runtimes
    )
    return Finding(f"engines of {url}", "ok", counting or "that of the genesis document")


def _check_chain_of(url: str, status: rest.Status) -> Finding:
    """Ask a running node whether it reads and trusts the chain, and whether that can pay the batch."""
    name, says = f"chain of {url}", status.duties.get("chain_facts", "it does not say what it reads")
    if trouble := status.trouble("chain_trouble") or status.trouble("chain_unseen") or status.trouble("batch_trouble"):
        return _finding(name, "bad", trouble)
    if trouble := status.trouble("gas_trouble"):
        return _finding(name, "warn", trouble)
    if not says.startswith("attested"):  # its last poll failed
        return Finding(name, "warn", says, "if this lasts, check the Ethereum node and the node's --rpc")
    if "cannot be added up" in (review := status.duties.get("chain_review", "")):
        return Finding(name, "warn", review, "to have them checked, use a provider with all of the contract's blocks")
    return Finding(name, "warn" if "made no block" in says or "eth_getProof" in says else "ok", says)


def _check_sales(url: str, status: rest.Status) -> Finding:
    name, says = f"sales of {url}", status.duties.get("adverts", "it does not say what it sells")
    if trouble := status.trouble("sales_trouble"):
        return _finding(name, "bad", trouble)
    if status.waiting == "NO_QUORUM":  # its advert outlives that by minutes
        return Finding(name, "bad", f"no task reaches it: {status.sentence}", "`edgora status` shows each validator")
    if status.selling and (trouble := status.trouble("reach_trouble") or status.trouble("standing_trouble")):
        return _finding(name, "warn", trouble)
    if status.selling:
        return Finding(name, "ok", "it takes tasks")
    return Finding(name, "ok", f"it is set to sell nothing: {says}")


def _check_pay(url: str, status: rest.Status) -> Finding:
    name = f"pay of {url}"
    if trouble := status.trouble("pay_trouble"):
        return _finding(name, "bad", trouble)
    return Finding(name, "ok", "no payment is overdue")


def _check_anvil() -> Finding:
    path = find_anvil()
    if path is None:
        return Finding("anvil", "warn", "no anvil found; the demo uses the in-process EVM", ANVIL_INSTALL_COMMAND)
    return Finding("anvil", "ok", f"anvil at {path}")


async def _check_chain(url: str) -> Finding:
    chain = RpcChain(url, bytes(20), call_timeout_s=3)  # reading the latest block needs no market address
    try:
        head, is_development = await chain.latest(), await chain.is_development()
    except EdgoraError as error:
        return Finding("chain", "bad", error.detail, "start the chain, or give its URL with --rpc")
    finally:
        await chain.close()
    age_s = int(time.time()) - head.time_s
    verdict, fix = "ok", None
    if abs(age_s) > _MAX_HEAD_AGE_S and not is_development:  # such a chain makes blocks only for transactions
        verdict = "warn"
        fix = "look whether the chain makes blocks and has the right time: tasks wait while it is not seen"
    numbers = {"block": head.number, "behind_s": age_s}
    return Finding("chain", verdict, f"{shown_url(url)}: block {head.number}, {age_s} s old", fix, numbers)


async def _check_link(address: str) -> Finding:
    """Check that this machine can connect to a validator's link port."""
    try:
        endpoint = LinkEndpoint.parse(address, "links")
        (await connect(endpoint.host, endpoint.port)).close()
    except (ConnectionError, UnicodeError, EdgoraError) as error:
        return Finding(f"links {address}", "bad", str(error), _LINK_FIX)
    return Finding(f"links {address}", "ok", "the port is open to this machine")


def _is_stranded(status: rest.Status) -> bool:
    """Whether a node has no ledger and no link. The validators that it knows may all have been replaced."""
    others = [voter for voter in status.voters if voter.index != status.server]
    return status.committed_height == 0 and bool(others) and not any(voter.connected for voter in others)


def _check_consensus(url: str, status: rest.Status) -> Finding:
    name, is_validator = f"consensus {url}", any(voter.index == status.server for voter in status.voters)
    if _is_stranded(status):
        fix = (
            "give it the URL of any running node with `edgora node run --join URL`, or EDGORA_JOIN. "
            "In a new consortium, start the other founders"
        )
        return Finding(name, "bad", f"it has no ledger, and reaches no validator: {status.sentence}", fix)
    if is_validator and status.waiting == "LOST_LOG":
        fix = "it gets its vote back by itself while a quorum votes; otherwise run `edgora consortium restart`"
        return Finding(name, "bad", status.sentence, fix)
    if is_validator and status.waiting == "OBSERVING":
        return Finding(name, "warn", status.sentence, "if this lasts, replace it: edgora consortium rotate")
    healthy = all(voter.connected for voter in status.voters)
    return Finding(name, "ok" if healthy else "warn", status.sentence)


async def _check_tolerance(http: httpx2.AsyncClient, statuses: Mapping[str, rest.Status]) -> Finding:
    found = await judge_ledger(http, statuses)
    numbers = {"spare": found.spare}
    if found.spare > 0:
        return Finding("failures", "ok", found.sentence, numbers=numbers)
    fix = "stop no validator that votes until the others are back or replaced; `edgora status` shows each"
    if found.ledger != "STANDS_STILL" and len(found.voting) < found.quorum:
        fix = "give the URLs of the other validators with --node, or ask their operators. Until then, stop none"
    return Finding("failures", "warn" if found.ledger == "RUNS" else "bad", found.sentence, fix, numbers)


def _trips_to_primary_and_quorum(status: rest.Status) -> tuple[float, float] | None:
    """Return a backup's round trips in ms to its primary and to the nearest quorum, if it has measured both."""
    validators = {voter.index for voter in status.voters}
    said = {server: status.round_trips_ms.get(str(server), -1) for server in validators - {status.server}}
    trips = {server: ms for server, ms in said.items() if 0 <= ms <= _MAX_ROUND_TRIP_MS}
    if status.server not in validators or status.primary not in trips or not 2 <= status.quorum <= len(trips) + 1:
        return None
    return trips[status.primary], sorted(trips.values())[status.quorum - 2]  # the backup itself is one of the quorum


def _check_primary(statuses: Mapping[str, rest.Status]) -> list[Finding]:
    """Name a primary that most of the backups asked find far. Every block waits for it, and it stays while it works."""
    by_server = {status.server: status for status in statuses.values() if status.view_active}
    known = [(one.primary, trips) for one in by_server.values() if (trips := _trips_to_primary_and_quorum(one))]
    for primary in sorted({server for server, _ in known}):
        far = sorted((ms, near) for of, (ms, near) in known if of == primary and ms > near + max(near, _FAR_PRIMARY_MS))
        if 2 * len(far) > len(known):
            primary_ms, quorum_ms = far[len(far) // 2]
            sentence = (
                f"server {primary} is the primary, and is far from the others: their round trip to it takes "
                f"{primary_ms:.0f} ms, and that to a quorum {quorum_ms:.0f} ms. Every task waits for it"
            )
            fix = (
                f"if `edgora status --spare 1` succeeds, stop the node of server {primary}, "
                "and start it again once `edgora status` shows a higher view"
            )
            numbers = {"primary": primary, "primary_ms": primary_ms, "quorum_ms": quorum_ms}
            return [Finding("primary", "warn", sentence, fix, numbers)]
    return []


async def _get[T](http: httpx2.AsyncClient, url: str, kind: type[T]) -> T:
    return msgspec.json.decode((await http.get(url)).content, type=prepared(kind))


async def _check_clock(http: httpx2.AsyncClient, url: str) -> Finding:
    """The node reads its clock at an unknown moment of the round trip, so only a time outside of it shows an error.

    An earlier request should have opened the connection, because a handshake would hide more of an error.
    """
    sent_ms = time.time_ns() // 10**6
    reply = await http.get(f"{url}/v1/info")
    received_ms = time.time_ns() // 10**6
    its_ms = msgspec.json.decode(reply.content, type=prepared(rest.Info)).time_ms
    skew_ms, round_trip_ms = its_ms - min(max(its_ms, sent_ms), received_ms), received_ms - sent_ms
    found = f"is at least {abs(skew_ms)} ms {'ahead of' if skew_ms > 0 else 'behind'}" if skew_ms else "agrees with"
    sentence = f"its clock {found} ours, as far as a round trip of {round_trip_ms} ms shows"
    numbers = {"skew_ms": skew_ms, "round_trip_ms": round_trip_ms}
    verdict, fix = ("ok", None) if abs(skew_ms) < _MAX_SKEW_MS else ("bad", "set both clocks by NTP")
    return Finding(f"clock {url}", verdict, sentence, fix, numbers)


async def _check_node(http: httpx2.AsyncClient, url: str, statuses: dict[str, rest.Status]) -> list[Finding]:
    """Check a running node, and add its status to `statuses`."""
    try:
        reply = await http.get(f"{url}/v1/info")
        if not reply.is_success:
            refusal = error_from_response(reply.status_code, reply.content, "GET /v1/info")
            return [Finding(f"node {url}", "bad", refusal.detail, refusal.fix or "check the URL, or look into its log")]
        info = msgspec.json.decode(reply.content, type=prepared(rest.Info))
        status = await _get(http, f"{url}/v1/status", rest.Status)
        clock = await _check_clock(http, url)
    except (httpx2.HTTPError, httpx2.InvalidURL, msgspec.DecodeError) as error:
        reason = describe(error)
        return [Finding(f"node {shown_url(url)}", "bad", f"does not answer: {reason}", _NODE_FIX)]
    statuses[url] = status
    if alarm := status.trouble("alarm"):  # all else that it reports follows from this, or is out of date
        return [
            clock,
            Finding(f"consensus {url}", "bad", f"voting has stopped for good: {alarm.cause}", alarm.fix or None),
        ]
    if _is_stranded(status):
        return [_check_chain_of(url, status), clock, _check_consensus(url, status)]
    if trouble := rules_trouble(info.rules.version, status.follower_height):  # it neither reads the chain nor sells yet
        return [clock, _check_consensus(url, status), _finding(f"rules of {url}", "bad", trouble)]
    return [
        _check_chain_of(url, status),
        clock,
        _check_consensus(url, status),
        _check_engines(url, info, status),
        _check_sales(url, status),
        _check_pay(url, status),
    ]


async def _check_openness(http: httpx2.AsyncClient, url: str) -> Finding:
    fix = "to choose the sellers, a quorum runs `edgora consortium sellers --remove anybody --home HOME`"
    try:
        decided = await _get(http, f"{url}/v1/consortium", rest.Consortium)
    except (httpx2.HTTPError, msgspec.DecodeError) as error:
        return Finding("sellers", "warn", f"{url} does not say who may sell: {describe(error)}", "ask again")
    if decided.anybody.allowed:
        return Finding("sellers", "warn", OPEN_NOTICE, fix)
    return Finding("sellers", "ok", "only validators, and servers that a quorum has approved, may sell")


async def _check_servers(http: httpx2.AsyncClient, url: str, asked: set[int]) -> list[Finding]:
    """Check the ledger's list of servers. Those in `asked` have said themselves whether they sell."""
    try:
        info = await _get(http, f"{url}/v1/info", rest.Info)
        servers = (await _get(http, f"{url}/v1/servers", rest.ServerList)).items
    except (httpx2.HTTPError, msgspec.DecodeError) as error:
        return [Finding("classes", "warn", f"{url} does not list its servers: {describe(error)}", "ask again")]
    if rules_trouble(info.rules.version):  # the check of each node says so, and no server works meanwhile
        return []
    findings = [] if is_for_development(info.chain_id, info.consortium_id) else [await _check_openness(http, url)]
    findings += [
        _finding(f"server {server.id}", "warn", server.hindrance_trouble)
        for server in servers
        if server.bonded and server.hindrance_trouble and server.id not in asked
    ]
    return findings + [
        Finding(f"classes of {name}", "warn", sentence, fix)
        for name, sentence, fix in shortfalls(servers, info.validators)
    ]


async def find_validators(founders: Sequence[tuple[str, str]], own_url: str = "") -> list[tuple[str, str]]:
    """Return the public URL and link address of today's validators, as our node or else a founder knows them.

    Founders may have moved or left since their documents gave `founders`. Those fill in for what no node says.
    """
    async with async_http_client(timeout=3.0) as http:
        for url in filter(None, dict.fromkeys([own_url, *(url for url, _ in founders)])):
            try:
                members = (await _get(http, f"{url}/v1/joining", rest.Joining)).members
                servers = (await _get(http, f"{url}/v1/servers", rest.ServerList)).items
                voters = (await _get(http, f"{url}/v1/status", rest.Status)).voters[:MAX_SERVERS]
            except httpx2.HTTPError, httpx2.InvalidURL, msgspec.DecodeError, UnicodeDecodeError:
                continue
            urls, links = ({i: founder[part] for i, founder in enumerate(founders)} for part in (0, 1))
            urls |= {server.id: server.keys.public_url for server in servers if server.keys}
            links |= {member.server: member.endpoint for member in members}
            if voters:
                return [(urls.get(voter.index, ""), links.get(voter.index, "")) for voter in voters]
    return list(founders)


async def examine(
    *,
    ports: Sequence[int],
    folder: Path,
    nodes: Sequence[str],
    chain_rpc: str | None,
    slots: int,
    genesis_engine: str | None,
    advertised: int = 0,
    links: Sequence[str] = (),
) -> list[Finding]:
    """Run the requested checks. The speed check takes a few seconds, and is skipped if `slots` is 0.

    `folder` is the node's data folder, which need not exist yet. `advertised` is the speed in fuel/s that a server on
    this machine would advertise. `links` are the validators' link addresses, as host:port.
    """
    findings = [_check_port(port) for port in ports]
    findings += [await asyncio.to_thread(_check_disk, folder), _check_engine(None if nodes else genesis_engine)]
    if chain_rpc is not None:
        findings += [await _check_chain(url) for url in split_urls(chain_rpc)]  # a spare fails unnoticed
    elif not links:  # no consortium is given, so this machine would start its own chain
        findings.append(_check_anvil())
    findings += await asyncio.gather(*map(_check_link, links))
    statuses: dict[str, rest.Status] = {}
    async with async_http_client(timeout=3.0) as http:
        for node_findings in await asyncio.gather(*(_check_node(http, url.rstrip("/"), statuses) for url in nodes)):
            findings += node_findings
        if statuses:
            findings += [await _check_tolerance(http, statuses), *_check_primary(statuses)]
            findings += await _check_servers(http, next(iter(statuses)), {each.server for each in statuses.values()})
    if slots:
        findings.append(await asyncio.to_thread(_check_speed, slots, advertised))
    return findings
