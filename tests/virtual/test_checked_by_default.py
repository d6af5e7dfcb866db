"""What a user gets who says nothing about `verify` and `servers`, and what `verify=False` gives up."""

import asyncio
import json

import pytest
from msgspec import structs

from edgora import Client, Refused, Untrusted
from edgora.deploy.scenario import Scenario
from edgora.wire.market.events import TaskOpened
from edgora.wire.market.transactions import OfferFlag
from support.platforms.embedded import spin
from virtual import Virtual

PRODUCT = b'{"a": [[6]], "b": [[7]]}'
TRUST = OfferFlag.VERIFY | OfferFlag.MEMBERS


def auditing(bps):
    return Virtual(params=structs.replace(Scenario().market_params(), audit_bps=bps))


def opened(platform):
    """Return a list that gets the offer of each further task."""
    offers = []
    platform.simulated.ledger.listeners.append(
        lambda events: offers.extend(event.offer for event in events if isinstance(event, TaskOpened))
    )
    return offers


def product_of(result):
    return json.loads(result.content)["c"]


@pytest.mark.parametrize("liar", [0, pytest.param(1, marks=pytest.mark.slow)])
def test_no_lie_of_one_server_reaches_a_default_call(liar):
    with auditing(0) as platform, platform.client() as edge:
        platform.lie(liar)
        results = [edge.run("matmul", PRODUCT), *edge.map("matmul", [PRODUCT] * 3)]
        assert [product_of(result) for result in results] == [[[42]]] * 4
        with platform.gateway() as http:
            assert http.post("/v1/run/matmul", content=PRODUCT).json()["c"] == [[42]]
        assert bool(platform.simulated.ledger.market.server(0).disputed) == (liar == 0)


@pytest.mark.slow
def test_an_operation_loosens_the_defaults_but_not_what_its_client_asks_for():
    cases = [
        ({}, {}, OfferFlag.VERIFY),
        ({}, {"servers": "any"}, OfferFlag.VERIFY),
        ({}, {"verify": False}, OfferFlag.MEMBERS),
        ({}, {"verify": False, "servers": "any"}, 0),
        ({"verify": False, "servers": "any"}, {}, 0),
        ({"verify": False, "servers": "any"}, {"servers": "members"}, OfferFlag.MEMBERS),
        ({"verify": False}, {"verify": True}, OfferFlag.VERIFY),
        ({"verify": True}, {"verify": False}, OfferFlag.VERIFY),
        ({"servers": "members"}, {"verify": False, "servers": "any"}, OfferFlag.MEMBERS),
    ]
    with Virtual() as platform:
        offers, wallet = opened(platform), platform.funded()
        for of_client, own, flags in cases:
            with platform.client(wallet, **of_client) as edge:
                edge.run("matmul", PRODUCT, **own)
                edge.compute(spin(**own))
            assert [offer.flags & TRUST for offer in offers[-2:]] == [flags] * 2, (of_client, own)


def test_what_cannot_be_kept_to_is_refused_by_name():
    for field, wrong in (
        ("verify", {"verify": "no"}),
        ("servers", {"servers": "all"}),
        ("servers", {"servers": "any", "unpickle": True}),
    ):
        with pytest.raises(Refused) as refusal:
            Client("http://127.0.0.1:1", **wrong)
        assert refusal.value.field == field


def test_a_quote_names_the_price_of_checking_and_the_ledger_charges_it():
    with Virtual() as platform, platform.client() as edge:
        checked, unchecked = edge.quote(spin()), edge.quote(spin(verify=False))
        assert (2 * checked.checking, unchecked.checking) == (checked.maximum, 0)
        results = [edge.compute(spin(verify=verify)) for verify in (None, False)]
        assert [int(edge.finish(each.task).amount) for each in results] == [2 * results[1].cost, results[1].cost]


def test_a_task_that_cannot_be_checked_is_refused_before_it_is_signed():
    with Virtual() as platform, platform.client() as edge:
        offers = opened(platform)
        for changes in ({"lock": True}, {"auditable": False}):
            with pytest.raises(Refused) as refusal:
                edge.compute(spin(**changes))
            assert "verify=False" in refusal.value.fix
        assert not offers


@pytest.mark.slow
def test_a_deadline_covers_the_check_and_the_paid_result_can_be_fetched_later():
    with Virtual() as platform, platform.client() as edge:
        edge.compute(spin())
        for runner in platform.simulated.runners[1:]:

            async def slowly(job, run=runner.run):
                await asyncio.sleep(8)  # virtual time
                return await run(job)

            runner.run = slowly
        ticket = edge.submit(spin(source=0, at_source=True, patience_ms=5_000))
        with pytest.raises(Refused, match="deadline passed before other servers had checked"):
            edge.deliver(ticket)
        assert 1_000 <= platform.simulated.clock.now_ms() - ticket.offer.deadline_ms < 2_000
        assert edge.finish(ticket.task).state == "SETTLED"
        assert edge.deliver(ticket).confirmed_by


def convicted(platform, edge):
    """Have server 0 lie about a task with verify=False, and return that task once its audit has ended."""
    platform.lie(0)
    task = edge.compute(spin(verify=False, source=0, at_source=True)).task
    platform.lie(0, "none")
    platform.sleep(30)
    return task.hex()


@pytest.mark.slow
def test_a_proven_lie_raises_once_at_the_next_call_or_at_the_close():
    with auditing(10_000) as platform:
        with platform.client() as edge:
            edge.compute(spin(verify=False))
            with pytest.raises(Untrusted, match=f"task 0x{(convicted(platform, edge))} of server 0"):
                edge.run("matmul", PRODUCT)
            assert product_of(edge.run("matmul", PRODUCT)) == [[42]]
        task = convicted(platform, edge := platform.client())
        with pytest.raises(Untrusted, match=task):
            edge.close()
        edge.close()


def test_a_proven_lie_reaches_one_of_several_calls_that_share_a_task():
    async def use(edge):
        async with edge:
            platform.lie(0)
            await edge.compute(spin(verify=False, source=0, at_source=True))
            platform.lie(0, "none")
            await asyncio.sleep(30)  # virtual time
            calls = (edge.run("matmul", PRODUCT, share=True) for _ in range(8))
            return await asyncio.gather(*calls, return_exceptions=True)

    with auditing(10_000) as platform:
        assert sum(isinstance(each, Untrusted) for each in platform.run(use(platform.async_client()))) == 1


@pytest.mark.slow
@pytest.mark.parametrize("query", ["verify=false", "channel=true"])
def test_the_gateway_takes_back_an_answer_that_fails_its_check(query, caplog):
    with auditing(10_000) as platform, platform.gateway() as http:
        right = http.post("/v1/run/matmul", content=PRODUCT)
        platform.lie(0)
        answer = http.post(f"/v1/run/matmul?{query}", content=PRODUCT)
        assert answer.content != right.content
        job = f"/v1/jobs/{answer.headers['edgora-job']}"
        platform.until(lambda: "failed its check" in caplog.text)
        shown = http.get(job).json()
        assert (shown["state"], shown["result"], "server 0" in shown["error"]["detail"]) == ("failed", None, True)
        assert not http.get(f"{job}/result").is_success
        assert http.get(f"/v1/jobs/{right.headers['edgora-job']}").json()["state"] == "succeeded"
        assert http.post("/v1/run/matmul", content=PRODUCT).content == right.content


def test_every_segment_of_a_channel_is_checked_unless_the_user_says_otherwise():
    async def use(**how):
        async with platform.async_client() as edge, edge.channel("matmul", **how) as near:
            answer = await near(PRODUCT)
        return answer.cost, near.cost

    with auditing(0) as platform:
        offers = opened(platform)
        (told, cost), (_, half) = platform.run(use()), platform.run(use(verify=False))
        assert [offer.flags & TRUST for offer in offers] == [OfferFlag.VERIFY, OfferFlag.MEMBERS]
        assert cost == 2 * half == pytest.approx(told, rel=0.01)
        platform.lie(0)
        with pytest.raises(Untrusted, match="server 0"):
            platform.run(use())
