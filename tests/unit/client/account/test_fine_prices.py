"""Quotes and plans where servers have terms, and where they have none."""

import json
from dataclasses import replace
from typing import Any

import pytest

from edgora.client import Plan, Program
from edgora.client.account.quoting import quote
from edgora.client.programs.plans import plan
from edgora.wire import rest
from edgora.wire.errors import NoServers, Refused
from edgora.wire.market.terms import TaskLimits, Terms
from support.platforms.embedded import binary
from unit.client.account.test_quote import ORDER, asker, node, quoted, server
from unit.client.certified import listed
from unit.client.scripted import play

MODULE = binary('(module (memory (export "memory") 1) (func (export "_start")))')


def selling(index: int, fine_ask: int, memory_mib: int = 4096, **limits: int) -> rest.Server:
    terms = Terms(fine_ask, 1000, memory_mib, (("", "engine"), ("wasi", "engine")), TaskLimits(**limits))
    found = server(index, ask=1)
    advert = replace(found.advert, speed=3 * 10**9, capacity=10**13, terms=rest.terms_body(terms))
    return replace(found, credit=10**13, advert=advert)


SERVERS = [selling(index, fine_ask) for index, fine_ask in enumerate((24, 16, 20, 12))]


def planned(servers: list[rest.Server], **limits: Any) -> Plan:
    return play(plan(asker(), Program(MODULE, **limits)), node(listed(servers))).value()


def test_an_order_gets_the_fine_price_and_reserves_two_runs() -> None:
    found = quoted(SERVERS)
    assert (json.dumps(found.price), found.maximum) == ("0.016", 2 * 16 * 10**6)
    assert quoted(SERVERS, max_price="0.013").price == 0.012
    assert quoted(SERVERS, price=3 * 0.017).price == 0.051


def test_a_node_cannot_raise_the_price_by_misstating_terms() -> None:
    misstated = replace(listed(SERVERS), items=[selling(index, 999) for index in range(4)])
    assert play(quote(asker(), ORDER), node(misstated)).value().price == 0.016


def test_a_plan_ends_at_the_limits_of_the_servers_that_take_its_price() -> None:
    small = [selling(index, fine_ask, memory_mib=640, run_ms=60_000) for index, fine_ask in enumerate((12, 16))]
    found = planned([*small, *(selling(index, 24) for index in (2, 3))])
    assert (found.price, found.seconds) == (0.016, 60)
    assert 256 * 2**20 < found.memory < 640 * 2**20


def test_seconds_and_money_lower_the_total() -> None:
    free, short = planned(SERVERS), planned(SERVERS, seconds=6)
    assert (free.seconds, short.seconds) == (600, 6)
    assert 50 * short.maximum < free.maximum
    assert planned(SERVERS, max_cost="1000gwei").maximum == 10**12
    with pytest.raises(Refused, match="5 wei are allowed"):
        planned(SERVERS, max_cost=5)


def test_a_program_waits_for_the_servers_first_terms() -> None:
    short = listed([server(index) for index in range(4)])
    seen = play(plan(asker(), Program(MODULE), patience_ms=1_000), node(short))
    assert isinstance(seen.error, NoServers)
    assert seen.told == ["no server takes programs yet"]
