"""A node keeps the convention of docs/reference/rest.md: addresses, lists and retries."""

import asyncio
import re

import pytest
from eth_utils import to_checksum_address

from api.devices import TestUe
from api.test_api_refusals import drafted, refused
from api.world import Platform
from edgora.adapters.disk.journal_db import JournalDb
from edgora.node.serving.idempotency import IDEMPOTENCY_KEYS, IdempotencyKeys
from edgora.web.pages import page_if_asked
from edgora.wire.errors import Conflict

pytestmark = pytest.mark.asyncio(loop_scope="module")
MISTYPED = "0x46C7fd0aA33F134eEF2Ad70eC0E2FB99C62A2f31"
PAGED_SINCE_EVER = ("tasks", "blocks", "batches", "allocations", "work")
OTHER_LISTS = ("servers", "headers", "evidence", "views", "checkpoints", "positions", "kernels", "papers")


async def test_an_address_is_taken_as_a_wallet_prints_it(platform: Platform) -> None:
    node = platform.clients[0]
    ue, draft, stored = await drafted(platform)
    printed, body = to_checksum_address(ue.address), draft.post_json(stored)
    body["offer"]["ue"] = printed
    task = (await node.post("/v1/tasks", json=body)).json()["task"]
    assert [item["id"] for item in (await node.get(f"/v1/tasks?ue={printed}")).json()["items"]] == [task["id"]]
    for path in (printed, f"{printed}/exit", f"0x{printed[2:].upper()}"):
        assert (await node.get(f"/v1/accounts/{path}")).json()["address"] == ue.address
    body["offer"]["ue"] = MISTYPED
    for field, answer in {
        "path.address": await node.get(f"/v1/accounts/{MISTYPED}"),
        "query.ue": await node.get(f"/v1/tasks?ue={MISTYPED}"),
        "offer.ue": await node.post("/v1/tasks", json=body),
        "address": await node.post("/v1/dev/faucet", json={"address": MISTYPED}),
    }.items():
        assert f"{MISTYPED} has a wrong checksum" in refused(answer, 400, "bad_request", field)["detail"]


@pytest.mark.parametrize("name", [*PAGED_SINCE_EVER, *OTHER_LISTS])
async def test_the_pages_of_a_list_give_each_item_once(platform: Platform, name: str) -> None:
    node, path = platform.clients[0], f"/v1/{name}"
    whole = (await node.get(path, params={"limit": 200})).json()["items"]
    pages = [(await node.get(path, params={"limit": 1})).json()]
    while cursor := pages[-1]["cursor"]:
        pages.append((await node.get(path, params={"limit": 1, "cursor": cursor})).json())
    assert [page["items"] for page in pages] == ([[item] for item in whole] or [[]])
    refused(await node.get(path, params={"limit": 0}), 400, "bad_request", "query.limit")


async def test_every_route_refuses_an_unknown_query_parameter(platform: Platform) -> None:
    node = platform.clients[0]
    for path, operations in (await node.get("/openapi.json")).json()["paths"].items():
        for method in operations:
            answer = await node.request(method, re.sub(r"\{\w+\}", "0", path), params={"stat": "OPEN"})
            refused(answer, 400, "bad_request", "query.stat")
    assert "state" in refused(await node.get("/v1/tasks?stat=OPEN"), 400, "bad_request", "query.stat")["fix"]


async def test_a_cursor_stays_valid_while_items_come_and_go() -> None:
    first, cursor = page_if_asked(["a", "bb", "cc", "dd"], len, None, 2, reverse=True)
    assert first == ["dd", "cc"]
    assert page_if_asked(["bb", "cc", "dd", "ee", "fff"], len, cursor, 2, reverse=True) == (["bb"], None)


async def test_filters_are_named_as_the_fields(platform: Platform) -> None:
    node, ue = platform.clients[0], await platform.funded_ue()
    task_id = await ue.submit(source=2)
    await platform.until(lambda: platform.state(task_id) == "SETTLED")
    task = (await node.get(f"/v1/tasks/{task_id}")).json()
    for name, right, wrong in (
        ("source", 2, 1),
        ("executor", task["executor"], task["executor"] ^ 1),
        ("module_digest", task["offer"]["module_digest"], task_id),
    ):
        for value, count in ((right, 1), (wrong, 0)):
            assert len((await node.get("/v1/tasks", params={"ue": ue.address, name: value})).json()["items"]) == count
    refused(await node.get("/v1/tasks?source=2&stat=OPEN"), 400, "bad_request", "query.stat")
    for live, count in ((True, 4), (False, 0)):
        assert len((await node.get("/v1/servers", params={"live": live})).json()["items"]) == count


async def test_a_keyed_request_pays_once_at_the_same_moment_and_after_a_restart(platform: Platform) -> None:
    ue, draft, stored = await drafted(platform)
    other, payee = ue.sealed(), TestUe(platform).address
    other_stored = (await other.upload()).json()["stored"]
    task, order = draft.post_json(stored), {"address": payee, "wei": "1000"}

    def post(path: str, body: object):
        return platform.clients[0].post(path, json=body, headers={"Idempotency-Key": "once"})

    async def repeat() -> None:
        for path, body in (("/v1/tasks", task), ("/v1/dev/faucet", order)):
            assert all(answer.is_success for answer in await asyncio.gather(post(path, body), post(path, body)))

    await repeat()
    await platform.reboot(0, 1)
    await platform.until(lambda: platform.state(draft.id) == "SETTLED")
    for path, body in (("/v1/tasks", other.post_json(other_stored)), ("/v1/dev/faucet", order | {"wei": "7"})):
        refused(await post(path, body), 409, "conflict", "header.Idempotency-Key")
    await repeat()
    assert len((await platform.clients[0].get(f"/v1/tasks?ue={ue.address}")).json()["items"]) == 1
    assert (await platform.clients[0].get(f"/v1/accounts/{payee}/exit")).json()["deposit"] == "1000"


async def test_only_the_oldest_keys_are_forgotten() -> None:
    journal = JournalDb(None)
    keys = IdempotencyKeys("tasks", journal)
    for number in range(IDEMPOTENCY_KEYS + 1):
        keys.bind(str(number), b"first")
    IdempotencyKeys("tasks", journal).bind("0", b"second")
    restarted = IdempotencyKeys("tasks", journal)
    restarted.check("1", b"third")
    for key in ("0", "2", str(IDEMPOTENCY_KEYS)):
        with pytest.raises(Conflict):
            restarted.check(key, b"third")
    journal.close()
