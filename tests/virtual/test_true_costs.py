"""Where gas has a price, the costs that Edgora shows add up to what the deposit has lost."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from typer.testing import CliRunner

from edgora import Budget, BudgetSpent, order_for_kernel
from edgora.cli import app
from edgora.client.tools import format_money
from edgora.deploy.scenario import load
from virtual import Virtual
from virtual.test_gateway_jobs import MATMUL, address, product

HIGHEST_FEE = 103_924 * 10**9
SPIN = order_for_kernel("spin", b"", {"rounds": 1000})


@pytest.fixture(scope="module")
def platform():
    with Virtual(params=load(None, ["market.gas_price=1000000", "market.batch_ms=60000"]).market_params()) as running:
        yield running


def lost(platform, account):
    """Wait until all tasks of an account are paid, and return what they took from its deposit on the chain."""
    while int(platform.get(f"/v1/accounts/{account}").json()["reserved"]):
        platform.sleep(10)
    while any(task["state"] != "SETTLED" for task in platform.get(f"/v1/tasks?ue={account}").json()["items"]):
        platform.sleep(10)
    platform.sleep(1)
    return platform.run(platform.chain.account(bytes.fromhex(account[2:]))).spent


def test_a_budget_gets_back_the_unused_fees_and_spends_them(platform):
    keys, budget = platform.funded(10**18), Budget(5 * HIGHEST_FEE + 10**13)
    with platform.client(keys, budget=budget) as edge:
        tasks = [edge.compute(SPIN).task for _ in range(5)]
        platform.sleep(30)
        with pytest.raises(BudgetSpent) as refused:
            edge.compute(SPIN)
        assert "for gas comes back" in refused.value.fix
        assert budget.spent > budget.unsettled == edge.max_settling(tasks) == 5 * HIGHEST_FEE
        lost(platform, f"0x{keys.address.hex()}")
        tasks.append(edge.compute(SPIN).task)
        loss = lost(platform, f"0x{keys.address.hex()}")
        edge.update_budget()
        assert (budget.spent, budget.unsettled, budget.held) == (loss, 0, 0)
        assert sum(int(task.amount) + int(task.settling) for task in map(edge.finish, tasks)) == loss


@pytest.mark.parametrize(("reports", "is_released"), [((0, None, None, None), True), ((0, 1, 2, None), False)])
def test_a_fee_comes_back_only_if_two_of_four_validators_report_it(platform, reports, is_released):
    keys, budget = platform.funded(10**18), Budget(10**17)
    with platform.client(keys, budget=budget) as edge:
        done = edge.compute(SPIN)
        loss = lost(platform, f"0x{keys.address.hex()}")
        for node, fee in zip(platform.simulated.nodes, reports, strict=True):
            if fee is not None:
                node.follower.archive.tasks[done.task].settling = fee
        edge.update_budget()
    assert budget.spent == (loss if is_released else done.cost + HIGHEST_FEE)


def test_the_commands_show_gas_before_and_after_it_is_paid(platform, tmp_path, monkeypatch):
    keys = platform.funded(10**18)
    keys.save(tmp_path / "ue.key")
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    (tmp_path / "in").mkdir()
    (tmp_path / "in/a.json").write_text(product(2))

    def edgora(*words):
        result = CliRunner().invoke(app, [*words, "--node", platform.urls[0]], catch_exceptions=False)
        assert result.exit_code == 0, result.output
        return json.loads(result.stdout) if "--json" in words else " ".join(result.output.split())

    work, most = ("--kernel", "matmul", "--yes"), format_money(HIGHEST_FEE)
    assert f"plus up to {most} for gas" in edgora("submit", "in/a.json", *work)
    assert f"on top of the cost: up to {most}" in edgora("map", "in", "--out-dir", "out", *work)
    said = edgora("submit", "in/a.json", "--settled", *work)
    loss = lost(platform, f"0x{keys.address.hex()}")
    tasks = edgora("tasks", "list", "--json")["tasks"]
    assert sum(int(task["amount_wei"]) + int(task["settling_wei"]) for task in tasks) == loss
    last, gas = tasks[-1]["task"], int(tasks[-1]["settling_wei"])
    amount = int(tasks[-1]["amount_wei"])
    paid = format_money(amount + gas)
    for text in (said, edgora("tasks", "fetch", last)):
        assert f"cost {paid}, of which {format_money(amount)} for computing and {format_money(gas)} for gas" in text
    assert paid in edgora("tasks", "show", last)


def test_the_gateways_jobs_and_its_limit_show_the_gas(platform):
    with platform.gateway() as http:
        for number in range(3):
            answer = http.post(MATMUL, content=product(number))
            assert int(answer.headers["Edgora-Max-Settling-Wei"]) == HIGHEST_FEE
        job = http.get(f"/v1/jobs/{answer.headers['Edgora-Job']}").json()
        assert (job["settling_wei"], int(job["max_settling_wei"])) == ("0", HIGHEST_FEE)
        assert "plus up to" in job["cost_with_gas"]
        loss = lost(platform, address(http))
        platform.sleep(5)
        jobs, budget = http.get("/v1/jobs").json(), http.get("/v1/budget").json()
        assert sum(int(job["cost_wei"]) + int(job["settling_wei"]) for job in jobs) == loss
        assert all(job["max_settling_wei"] == job["settling_wei"] for job in jobs)
        assert (int(budget["spent_wei"]), budget["unsettled_wei"]) == (loss, "0")


def test_jobs_that_share_a_task_share_its_gas(platform):
    with platform.gateway() as http, ThreadPoolExecutor(12) as pool:
        list(pool.map(lambda number: http.post(MATMUL, content=product(number)), range(24)))
        loss = lost(platform, address(http))
        jobs = http.get("/v1/jobs").json()
    assert sum(int(job["cost_wei"]) + int(job["settling_wei"]) for job in jobs) == loss
