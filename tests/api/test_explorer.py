"""Every node counts what happened, and finds tasks, accounts, batches and transactions of both blockchains."""

import asyncio
from contextlib import closing

import msgspec
import pytest
import pytest_asyncio
from eth_utils import to_checksum_address
from msgspec.structs import replace

from api.test_allocators import get
from api.test_api_refusals import refused
from api.world import PARAMS, Platform
from edgora.adapters.disk.archive_db import ArchiveDb
from edgora.node.view.archive import Archive

pytestmark = pytest.mark.asyncio(loop_scope="module")
DEPOSIT = 3 * 10**17


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def platform():
    """Three audited tasks of one account are paid, and node 1 has restarted since."""
    async with Platform(params=replace(PARAMS, audit_bps=10_000)) as running:
        ue, _ = await running.funded_ue(DEPOSIT), await running.funded_ue()
        tasks = [await ue.submit(flags=1) for _ in range(3)]
        await running.until(lambda: all(running.state(task) == "SETTLED" for task in tasks))
        await asyncio.sleep(5)
        await running.reboot(1, seconds=1)
        await asyncio.sleep(5)
        yield running


async def items(platform, path, node=0):
    return (await get(platform, f"/v1/{path}", node))["items"]


async def found(platform, text):
    answer = await platform.clients[1].get("/v1/search", params={"q": text})
    return [(match["kind"], match["id"]) for match in answer.json()["matches"]]


async def test_the_totals_agree_with_the_lists_also_after_a_restart(platform):
    tasks, batches = await items(platform, "tasks"), await items(platform, "batches")
    account = await get(platform, f"/v1/accounts/{tasks[0]['offer']['ue']}")
    wanted = dict.fromkeys(("tasks", "allocated", "results", "certified", "audits", "settled", "gas_tasks"), 3) | {
        "since_height": 0,
        "refuted": 0,
        "paid": account["spent"],
        "batches": len(batches),
        "rounds": len(await items(platform, "allocations")),
        "gas_used": sum(batch["gas_used"] for batch in batches),
        "sealed_bytes": sum(task["offer"]["input_octets"] for task in tasks),
    }
    for node in (0, 1):
        totals = await get(platform, "/v1/totals", node)
        assert {name: totals[name] for name in wanted} == wanted
        audits = await items(platform, "audits", node)
        assert {(a["task"], a["executor"], a["upheld"]) for a in audits} == {
            (t["id"], t["executor"], True) for t in tasks
        }


async def test_a_search_finds_each_kind_as_people_write_it(platform):
    [task, *_] = await items(platform, "tasks")
    batch, ue = await get(platform, f"/v1/batches/{task['batch']}"), task["offer"]["ue"]
    contract = (await get(platform, "/v1/contract"))["address"]
    for text, match in {
        task["id"]: ("task", task["id"]),
        f' "{task["id"][2:].upper()}",\n': ("task", task["id"]),
        task["trace_id"]: ("task", task["id"]),
        task["offer"]["input_digest"]: ("task", task["id"]),
        task["result"]["cipher_digest"]: ("task", task["id"]),
        batch["batch_hash"]: ("batch", str(batch["id"])),
        (await get(platform, "/v1/blocks/3"))["header"]["hash"]: ("block", "3"),
        (await get(platform, f"/v1/allocations/{task['round']}"))["digest"]: ("round", str(task["round"])),
        task["tx_hash"]: ("tx", task["tx_hash"]),
        batch["chain_tx"]: ("chain_tx", batch["chain_tx"]),
        to_checksum_address(ue): ("account", ue),
        contract: ("contract", contract),
        (await get(platform, "/v1/servers/2"))["signer"]: ("server", "2"),
        "Batch #1": ("batch", "1"),
        "height 0,002": ("block", "2"),
    }.items():
        assert await found(platform, text) == [match], text
    assert await found(platform, "1") == [(kind, "1") for kind in ("block", "batch", "round", "server")]
    assert await found(platform, "9" * 15) == await found(platform, "ab" * 32) == []
    for text in ("", "0x12ab", "-1", "٣", "1; DROP TABLE tasks"):
        refused(await platform.clients[0].get("/v1/search", params={"q": text}), 400, "bad_request", "query.q")


async def test_a_deposit_and_a_batch_lead_to_their_ethereum_transactions_and_back(platform):
    [task, *_] = await items(platform, "tasks")
    [deposit] = await items(platform, f"accounts/{task['offer']['ue']}/transfers", 1)
    assert (deposit["kind"], deposit["wei"]) == ("deposit", str(DEPOSIT))
    assert (await get(platform, f"/v1/chain/tx/{deposit['chain_tx']}"))["transfers"] == [deposit]
    batch = await get(platform, f"/v1/batches/{task['batch']}")
    paying = await get(platform, f"/v1/chain/tx/{batch['chain_tx']}")
    assert (paying["batches"], paying["gas_used"], paying["transfers"]) == ([batch["id"]], batch["gas_used"], [])
    first = await get(platform, f"/v1/batches/{batch['id']}/tasks?limit=1")
    rest = await items(platform, f"batches/{batch['id']}/tasks?cursor={first['cursor']}")
    assert [one["id"] for one in first["items"] + rest] == batch["tasks"][::-1]
    refused(await platform.clients[0].get(f"/v1/chain/tx/{task['tx_hash']}"), 404, "not_found", "hash")


async def test_a_transaction_names_what_it_is_about(platform):
    blocks = [await get(platform, f"/v1/blocks/{b['height']}") for b in await items(platform, "blocks?limit=200")]
    tasks = await items(platform, "tasks")

    def named(kind, field):
        return {tx[field] for block in blocks for tx in block["txs"] if tx["kind_name"] == kind} - {None}

    assert named("TASK", "task") == named("RESULT_HASH", "task") == {task["id"] for task in tasks}
    assert named("SETTLEMENT", "batch") == named("CHAIN_FACT", "batch") == {task["batch"] for task in tasks}
    assert tasks[0]["offer"]["ue"] in named("CHAIN_FACT", "account")


async def test_an_archive_without_totals_counts_from_its_height():
    with closing(ArchiveDb(None)) as store:
        store.save([], msgspec.msgpack.encode([70, 9, 5, {}, []]))
        Archive(store).advance_to(80, is_checkpoint=True)
        archive = Archive(store)
    assert (archive.height, archive.opened, archive.totals.since_height) == (80, 5, 70)
