"""Finds out for `edgora status`, `doctor` and `ledger why` whether the ledger runs, by the rule of `rest.tolerance`."""

import asyncio
import time
from collections.abc import Mapping
from contextlib import suppress

import httpx2

from edgora.client.keys.trust import LaterEpoch, Trust, hex0x, unhex
from edgora.deploy.operate.answers import decode_answer
from edgora.wire import rest
from edgora.wire.errors import EdgoraError
from edgora.wire.market.state_records import server_key
from edgora.wire.rest.tolerance import STANDSTILL_MS, with_roll_call

_FAILURES = (EdgoraError, httpx2.HTTPError, httpx2.InvalidURL, TimeoutError)
_PATIENCE_S = STANDSTILL_MS / 1000
"""A later answer would be out of date."""


async def judge_ledger(http: httpx2.AsyncClient, statuses: Mapping[str, rest.Status]) -> rest.Tolerance:
    """Judge from at least one status by URL. If some are missing, let a node ask for them, and then for a new block."""
    by_server = {status.server: status for status in statuses.values()}
    found = rest.tolerance_of(by_server)
    if found.unconfirmed:
        with suppress(*_FAILURES):  # our own count then stands
            told = await asyncio.wait_for(
                _get(http, f"{next(iter(statuses))}/v1/tolerance", rest.Tolerance), _PATIENCE_S
            )
            found = with_roll_call(found, told)
    if found.ledger != "UNKNOWN":
        return found
    # A node supplies the genesis document too, so its signers must be the validators that all nodes name.
    validators = set.intersection(*({voter.address for voter in status.voters} for status in statuses.values()))

    async def verdict_by_block_of(url: str) -> rest.Tolerance:
        with suppress(*_FAILURES):
            age_ms = await asyncio.wait_for(_block_age_ms(http, url, validators), _PATIENCE_S)
            return rest.tolerance_of(by_server, block_age_ms=age_ms)
        return found

    verdicts = await asyncio.gather(*map(verdict_by_block_of, statuses))
    return next((verdict for verdict in verdicts if verdict.ledger == "RUNS"), found)


async def _block_age_ms(http: httpx2.AsyncClient, url: str, validators: set[str]) -> int | None:
    """Return the age of the newest block that a node proves, or None if others than `validators` have certified it."""
    trust = Trust.from_document(unhex((await _get(http, f"{url}/v1/info", rest.Info)).genesis), None)
    # The proof of any value ends with the newest certificate.
    value = await _get(http, f"{url}/v1/state/{hex0x(server_key(0))}?read=certified", rest.StateValue)
    while True:
        try:
            proof = trust.verify_state(value.proof or "")
            break
        except LaterEpoch:
            epoch = await _get(http, f"{url}/v1/epochs/{trust.epoch + 1}", rest.EpochInfo)
            trust.add_handover(epoch.handover or "")
    if set(map(hex0x, trust.validators_of(proof.certificate))) != validators:
        return None
    return round(1000 * time.time()) - proof.headers[-1].time_ms


async def _get[R](http: httpx2.AsyncClient, url: str, kind: type[R]) -> R:
    return decode_answer(await http.get(url, timeout=_PATIENCE_S), url, kind)
