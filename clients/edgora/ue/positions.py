"""Reports simulated UEs' positions, and what each research paper's method did, to development nodes.

The web page shows this data. Nodes keep it only in memory, so the report is repeated. A node that is down, or does not
accept reports, causes no error.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from itertools import batched

import httpx2
import msgspec

from edgora.outbound.clients import async_http_client
from edgora.ue.roaming import Roaming
from edgora.wire import rest

REPORT_INTERVAL_S = 20.0
_MOVING_INTERVAL_S = 1.0
"""The interval while the UEs of a city move."""
_TIMEOUT_S = 5.0
_POSITIONS_PER_REPORT = 256
"""The limit on positions in one report (wire.rest.development)."""


async def tell_positions(
    addresses: Sequence[str],
    places_m: Sequence[tuple[float, float]],
    urls: Mapping[int, str],
    transport: httpx2.AsyncBaseTransport | None = None,
    parts: Callable[[], list[rest.PaperPart]] = list,
    *,
    once: bool = False,
    roaming: Roaming | None = None,
) -> None:
    """Report to every node every REPORT_INTERVAL_S seconds, or only once. Return early if no node accepts reports.

    `addresses` are the UEs' accounts, and `places_m` their (x, y) in metres. `urls` are the nodes' URLs. `parts`
    returns a summary of what each paper's method has done so far. With `roaming`, its city says where the UEs are.
    """
    targets = sorted(set(urls.values()))
    async with async_http_client(transport=transport, timeout=_TIMEOUT_S) as http:
        while True:
            if roaming is None:
                positions = [rest.Position(ue=ue, x_m=x, y_m=y) for ue, (x, y) in zip(addresses, places_m, strict=True)]
            else:
                positions = [_position_now(roaming, ue, address) for ue, address in enumerate(addresses)]
            chunks = map(list, batched(positions, _POSITIONS_PER_REPORT, strict=False))
            summaries = parts()
            reports = [msgspec.json.encode(rest.PositionReport(items=chunk, parts=summaries)) for chunk in chunks]
            try_again = await asyncio.gather(*(_send_reports(http, url, reports) for url in targets))
            targets = [url for url, keep in zip(targets, try_again, strict=True) if keep]
            if once or not targets:
                return
            moves = roaming is not None and not roaming.is_measured and roaming.city.has_movement
            await asyncio.sleep(_MOVING_INTERVAL_S if moves else REPORT_INTERVAL_S)


def _position_now(roaming: Roaming, ue: int, address: str) -> rest.Position:
    city, now_ms = roaming.city, roaming.now_ms()
    x, y = city.position(ue, now_ms)
    return rest.Position(ue=address, x_m=x, y_m=y, server=city.serving(ue, now_ms), battery=roaming.battery(ue))


async def _send_reports(http: httpx2.AsyncClient, url: str, reports: Sequence[bytes]) -> bool:
    """Send the reports to one node. Return False on a 404, which means that it is not a development node."""
    for report in reports:
        try:
            response = await http.put(
                f"{url}/v1/dev/positions", content=report, headers={"Content-Type": "application/json"}
            )
        except httpx2.HTTPError:
            return True  # the node may be up again for the next report
        if response.status_code == 404:
            return False
    return True
