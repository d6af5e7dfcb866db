"""What a node tells an audience: why a server did not get a task, who paid whom, a lie on request, and lasting sums."""

from collections import Counter
from dataclasses import replace

import pytest

from edgora import order_for_kernel
from edgora.node.host.settings import AdvertSettings
from virtual import Virtual

SPIN = order_for_kernel("spin", b"", {"rounds": 1000})


def reasons(platform, ticket):
    why = platform.until(lambda: platform.get(f"/v1/tasks/0x{ticket.task.hex()}/why", 2).json()["choice"])
    return {other["server"]: other["reason"]["sentence"] for other in why["alternatives"]}


def order_lie(platform, node, wallet, **headers):
    order = {"ue": f"0x{wallet.address.hex()}", "output": "0x00"}
    return platform.run(platform.simulated.clients[node].put("/v1/dev/lie", json=order, headers=headers)).status_code


@pytest.mark.slow
def test_each_server_gets_its_one_reason():
    own = {0: {"slots": 1}, 3: {"uplink": 100}}
    adverts = [AdvertSettings(**{"ask": 1 + i, "cores": 1, "slots": 8} | own.get(i, {})) for i in range(4)]
    with Virtual(adverts=adverts) as platform, platform.client(wallet := platform.funded()) as ue:
        assert order_lie(platform, 1, wallet) == 204
        bound = ue.submit(replace(SPIN, source=1, at_source=True, verify=True))
        assert set(reasons(platform, bound).values()) == {"the task may run only on server 1"}
        assert ue.finish(bound.task).state == "REFUNDED"
        ue.submit(replace(SPIN, source=0, at_source=True, price=9))
        platform.stop_node(0)  # so that it keeps this task in its one slot
        said = reasons(platform, ue.submit(replace(SPIN, source=2, price=9, fuel_limit=100 * SPIN.fuel_limit)))
    assert said == {
        0: "it was full with other tasks",
        1: "it comes last, because it lost an audit",
        3: "the task would have ended later there",
    }


@pytest.mark.slow
def test_a_server_lies_only_about_the_one_verified_task_that_was_named_and_no_page_can_ask():
    with (
        Virtual() as platform,
        platform.client(wallet := platform.funded()) as ue,
        platform.client(platform.funded()) as other,
    ):
        here = replace(SPIN, source=2, at_source=True, verify=False)
        right = ue.compute(here).output
        assert order_lie(platform, 2, wallet, Origin=platform.urls[2]) == 403
        assert order_lie(platform, 2, wallet) == 204
        assert ue.compute(here).output == other.compute(replace(here, verify=True)).output == right
        ends = [ue.finish(ue.submit(replace(here, verify=True)).task).state for _ in range(2)]
        assert ends == ["REFUNDED", "SETTLED"]

        platform.sleep(600)
        paid, got, fined = Counter(), Counter(), Counter()
        for batch in platform.get("/v1/batches").json()["items"]:
            for payment in platform.get(f"/v1/batches/{batch['id']}/payments").json()["payments"]:
                if payment["kind"] == "fine":
                    fined[payment["server"]] += int(payment["wei"])
                else:
                    paid[payment["account"]] += int(payment["wei"])
                    got[payment["to"]] += int(payment["wei"])
        assert list(fined) == [2]
        assert paid == {f"0x{one.wallet.address.hex()}": int(one.account().spent) for one in (ue, other)}
        assert got == +Counter({s["id"]: int(s["earned"]) for s in platform.get("/v1/servers").json()["items"]})


def test_no_node_lies_on_request_where_money_is_real():
    with Virtual(settings={"development": False}) as platform:
        assert not platform.get("/v1/info").json()["lies_on_request"]
        assert order_lie(platform, 0, platform.wallet()) == 404


def test_the_papers_sums_survive_a_restart_and_go_on():
    def tell(number):
        slot = {"paper": "privacy", "algorithm": "DRLO", "baseline": "RLO", "kind": "slot", "measure": "reward"}
        slot |= {"number": number, "time_ms": 5, "value": 3, "baseline_value": 1}
        platform.run(platform.simulated.clients[1].post("/v1/dev/decisions", json={"decisions": [slot]}))

    with Virtual() as platform:
        for number in range(3):
            tell(number)
        before = platform.get("/v1/papers", 1).json()
        platform.stop_node(1)
        platform.start_node(1)
        assert platform.get("/v1/papers", 1).json() == before
        for number in (2, 3):  # a fleet repeats what it is not sure of
            tell(number)
        [paper] = platform.get("/v1/papers", 1).json()["items"]
    assert paper["tallies"][0]["sums"][-1] == {"decisions": 4, "value": 12, "baseline_value": 4}
