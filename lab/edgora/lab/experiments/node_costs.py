"""What each node of a running platform spends during an experiment, from its /metrics."""

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

import httpx2
from prometheus_client.parser import text_string_to_metric_families

from edgora.outbound.clients import async_http_client
from edgora.telemetry.costs import CPU, MEMORY, MESSAGE_TYPES, MESSAGES, RECEIVED, SENT
from edgora.wire.errors import EdgoraError

_TIMEOUT_S = 2
_MAX_REPLY_BYTES = 64 * 1024
_COLUMNS = {CPU: "cpu_s", MEMORY: "memory_bytes", SENT: "sent_bytes", RECEIVED: "received_bytes", MESSAGES: "messages"}
_MESSAGE_COLUMNS = [f"messages_{kind}" for kind in MESSAGE_TYPES.values()]


class Costs(NamedTuple):
    """One node's figures at one moment."""

    values: dict[tuple[str, str], float]
    """By column of `spent`, and by the process or the type of message. Each of them may restart on its own."""


async def read_costs(urls: Sequence[str]) -> list[Costs | None]:
    """Ask all nodes at once. A node that does not answer within two seconds, or has no such metrics, gets None."""
    async with async_http_client(max_reply_bytes=_MAX_REPLY_BYTES) as http:
        return await asyncio.gather(*(_read(http, url) for url in urls))


async def _read(http: httpx2.AsyncClient, url: str) -> Costs | None:
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            # Asked for all metrics, a node would first call every validator, which we would then measure.
            reply = await http.get(f"{url.rstrip('/')}/metrics", params={"name[]": list(_COLUMNS)})
        text = reply.raise_for_status().text
    except httpx2.HTTPError, httpx2.InvalidURL, EdgoraError, TimeoutError:
        return None
    try:
        values = {
            (_COLUMNS[sample.name], sample.labels.get("process") or sample.labels.get("type", "")): sample.value
            for family in text_string_to_metric_families(text)
            for sample in family.samples
            if sample.name in _COLUMNS
        }
    except ValueError, LookupError, ArithmeticError:  # the parser has no error of its own
        return None
    return Costs(values) if values and all(0 <= value < 2**63 for value in values.values()) else None


def spent(samples: Sequence[Sequence[Costs | None]]) -> dict[str, list[int | float | None]]:
    """Return columns with a row for each node. `samples` are the results of `read_costs`, oldest first.

    `memory_bytes` is the peak. The others are increases, and None unless the node has reported them twice. `messages`
    is the sum of the columns `messages_<type>`.
    """
    rows = [{"node": node, **_spent_by(readings)} for node, readings in enumerate(zip(*samples, strict=True))]
    return {column: [row.get(column) for row in rows] for column in ("node", *_COLUMNS.values(), *_MESSAGE_COLUMNS)}


def _spent_by(readings: Sequence[Costs | None]) -> dict[str, int | float]:
    counters = defaultdict[tuple[str, str], list[float]](list)
    totals = defaultdict[str, float](float)
    for costs in filter(None, readings):
        if memory := [value for (column, _), value in costs.values.items() if column == "memory_bytes"]:
            totals["memory_bytes"] = max(totals["memory_bytes"], sum(memory))
        for key, value in costs.values.items():
            counters[key].append(value)
    for (column, label), values in counters.items():
        if column != "memory_bytes" and len(values) > 1:
            # As in Prometheus's increase(), a counter that falls has restarted from zero.
            increase = sum(new - old if new >= old else new for old, new in pairwise(values))
            totals[column] += increase
            totals[f"{column}_{label}"] += increase
    return {column: round(total, 3) if column == "cpu_s" else round(total) for column, total in totals.items()}
