"""/metrics counts what a node sends, and the messages of a block are those of PBFT's paper."""

import asyncio
from collections import Counter

import pytest
from prometheus_client.parser import text_string_to_metric_families

from virtual.distant import Distant
from virtual.test_nearest_node import in_virtual_time

MESSAGES = "edgora_messages_sent_total"


async def figures(platform: Distant, node: int, *names: str) -> Counter[str]:
    """By the value of the label, or by name if there is none."""
    text = (await platform.clients[node].get("/metrics", params={"name[]": names})).text
    samples = [sample for family in text_string_to_metric_families(text) for sample in family.samples]
    assert {sample.name for sample in samples} <= set(names)
    return Counter({next(iter(sample.labels.values()), sample.name): sample.value for sample in samples})


@pytest.mark.slow
@pytest.mark.parametrize("n", [4, 7])
@in_virtual_time
async def test_a_block_takes_the_messages_of_the_formula(n):
    async def counts():
        return [await figures(platform, node, MESSAGES, "edgora_committed_height") for node in range(n)]

    async with Distant(10, validators=n) as platform:
        await asyncio.sleep(5)
        before = await counts()
        await platform.nodes[1].see_chain()
        await asyncio.sleep(5)
        sent = [new - old for old, new in zip(before, await counts(), strict=True)]
    (blocks,) = {node["edgora_committed_height"] for node in sent}
    assert blocks > 0
    per_block = [tuple(node[kind] / blocks for kind in ("pre_prepare", "prepare", "commit")) for node in sent]
    # The primary's proposal counts as its PREPARE. The sums are n - 1, (n - 1)^2 and n(n - 1).
    assert per_block == [(n - 1, 0, n - 1)] + [(0, n - 1, n - 1)] * (n - 1)


@in_virtual_time
async def test_nodes_in_one_process_have_their_own_traffic_and_no_processor_time():
    sent, received = "process_network_transmit_bytes_total", "process_network_receive_bytes_total"
    async with Distant() as platform:
        assert not await figures(platform, 0, "process_cpu_seconds_total", "process_resident_memory_bytes")
        before = [(await figures(platform, node, received))["api"] for node in (0, 1)]
        await platform.clients[0].post("/v1/tx", content=bytes(5_000))
        assert [(await figures(platform, node, received))["api"] - before[node] for node in (0, 1)] == [5_000, 0]

        first = await platform.clients[0].get("/metrics", params={"name[]": sent})
        packed = await platform.clients[0].get("/v1/info", headers={"Accept-Encoding": "gzip"})
        earlier = float(first.text.split('{process="api"} ')[1].split()[0])
        assert packed.num_bytes_downloaded < len(packed.content)
        grown = (await figures(platform, 0, sent))["api"] - earlier
        assert grown == first.num_bytes_downloaded + packed.num_bytes_downloaded
