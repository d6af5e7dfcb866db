"""The link of `edgora bench calls --part link` keeps to its delay, rate and outage, and counts each byte once."""

import asyncio

from edgora.lab.benchmarks.work.link import LinkSizes, measure_plain_http


def test_plain_http_costs_what_the_link_allows():
    sizes = LinkSizes(calls=1, upload_bytes=200_000, outage_s=0.15, round_trip_s=0.02, up_bits_per_s=16e6)
    costs = asyncio.run(measure_plain_http(sizes))
    assert {cost.requests for cost in costs.values()} == {1}
    assert 200_000 < costs["upload"].up_bytes < 200_500
    assert costs["photo"].seconds > 0.11
    assert costs["upload"].seconds > 0.2
