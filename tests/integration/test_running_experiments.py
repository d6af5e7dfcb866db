"""`edgora experiment --node` measures a platform that is already running, breaks it on schedule, and heals it."""

import csv
import json
import os
import signal
import subprocess
from dataclasses import replace
from functools import partial

import msgspec
import pytest

from e2e.local_platform import EDGORA
from edgora.allocator.experiment import sweep
from edgora.allocator.experiment.pieces import is_known
from edgora.allocator.outcomes import STAGES
from edgora.client import Client, Wallet
from edgora.lab.demo import loop_lag
from edgora.lab.experiments import node_costs
from edgora.lab.experiments.running import RunningWork
from edgora.lab.experiments.running_ledger import RunningLedger
from edgora.wire.errors import Refused
from support.checks.columns import unexplained
from support.platforms import web
from support.platforms.embedded import Embedded
from support.platforms.waiting import until

pytestmark = pytest.mark.timeout(600)
SMALL = {"fleet.ues": 3, "city.seconds": 3, "city.warmup_s": 0, "workloads.0.deadline_ms": 300_000}


@pytest.fixture(scope="module")
def platform():
    with Embedded("faults.allowed=true", "market.audit_bps=0", board=0) as running:
        yield running


def command(platform, out, *more, settings=SMALL):
    options = [f"--set={key}={json.dumps(value)}" for key, value in settings.items()]
    where = f"--node={platform.urls[1]}", f"--board={platform.cluster.board_url}"
    return [*EDGORA, "experiment", "load", *where, *options, "--seeds=1..1", f"--out={out}", *more]


def measure(platform, out, *more, settings=SMALL):
    home = {**os.environ, "EDGORA_HOME": str(out.parent / "home")}
    return subprocess.run(
        command(platform, out, *more, settings=settings), capture_output=True, text=True, env=home, check=False
    )


def rows(file):
    return list(csv.DictReader(file.read_text().splitlines()))


def states(platform):
    return [(node["state"], node["lie"]) for node in web.get(f"{platform.cluster.board_url}/faults").json()["nodes"]]


def work_on(platform, keys=(), board=None, **changes):
    ledger = replace(platform.run(RunningLedger.found(platform.urls[:1], None)), **changes)
    return RunningWork("load", keys, ledger, board or platform.cluster.board_url, None)


def test_a_sweep_agrees_with_the_ledger_and_the_chain(platform, tmp_path):
    out = tmp_path / "out"
    done = measure(platform, out, "--sweep=workloads.0.arrivals.rate_per_s=2,5", "--tasks")
    assert done.returncode == 0, done.stdout + done.stderr
    results, tasks = rows(out / "results.csv"), rows(out / "tasks.csv")
    on_ledger = platform.get("/v1/tasks?limit=200").json()["items"]
    assert sum(int(row["tasks"]) for row in results) == len(tasks) == len(on_ledger) > 8
    assert sum(int(row["charged_wei"]) for row in results) == sum(int(task["amount"]) for task in on_ledger) > 0
    assert sum(int(row["results"]) for row in rows(out / "seconds.csv")) == len(tasks)
    batches = platform.get("/v1/batches?limit=200").json()["items"]
    each = [batch["gas_used"] / batch["lines"] for batch in batches if batch["gas_used"]]
    for row in results:
        assert (row["missed"], row["wrong"], row["other_tasks"]) == ("0", "0", "0")
        assert sum(float(row[stage]) for stage in STAGES) == pytest.approx(float(row["latency_mean_ms"]))
        assert float(row["run_ms"]) > 0, "only the ledger's events tell this stage"
        assert not row["gas_per_settled_task"] or min(each) <= float(row["gas_per_settled_task"]) <= max(each)
    assert [row["node"] for row in rows(out / "nodes.csv")] == [*"0123", *"0123"]
    assert unexplained(list(results[0])[1 + len(SMALL) :], "Figures") == []
    assert {"results.png", "stages.png", "latency.png", "nodes.png", "seconds.png"} <= set(os.listdir(out))


def test_a_key_pays_within_its_limit(platform, tmp_path):
    wallet = Wallet.generate()
    wallet.save(tmp_path / "my.key")
    with Client(platform.urls, wallet) as edge:
        before = int(edge.fund(10**16).balance)
        done = measure(platform, tmp_path / "out", f"--key={tmp_path}/my.key", "--limit=10gwei")
        assert (done.returncode, "does not cover this run" in " ".join(done.stdout.split())) == (1, True), done.stderr
        until(lambda: before - int(edge.account().balance) > 0)
        assert before - int(edge.account().balance) <= 10 * 10**9


def test_calls_in_channels_are_charged_too(platform, tmp_path):
    settings = {**SMALL, "fleet.ues": 1, "city.seconds": 2, "workloads.0.channel": True}
    done = measure(platform, tmp_path / "out", settings=settings)
    [run] = rows(tmp_path / "out/results.csv")
    assert (done.returncode, run["other_tasks"], int(run["charged_wei"]) > 0) == (0, "0", True)


@pytest.mark.parametrize("stop", [signal.SIGINT, signal.SIGHUP])
def test_an_interrupted_run_heals_the_platform(platform, tmp_path, stop):
    faults = [{"at_s": 0, "for_s": 500, "kind": "cut", "nodes": [2]}]
    faults.append({"at_s": 0, "for_s": 500, "kind": "false_allocation", "nodes": [3]})
    settings = {**SMALL, "city.seconds": 500, "workloads.0.arrivals.rate_per_s": 0.01, "chaos.faults": faults}
    not_ignored = partial(signal.signal, stop, signal.SIG_DFL)  # as it is if the tests run under nohup
    with subprocess.Popen(command(platform, tmp_path, settings=settings), preexec_fn=not_ignored) as run:  # noqa: PLW1509
        try:
            until(lambda: run.poll() is not None or states(platform)[2:] == [("cut", None), ("up", "false_allocation")])
            assert run.poll() is None
        finally:
            run.send_signal(stop)
    assert (run.returncode, states(platform)) == (0, [("up", None)] * 4)


@pytest.mark.parametrize(
    ("settings", "field", "words"),
    [
        ({"policy": "exact"}, "policy", "the running platform has ''"),
        ({"market.batch_ms": 7}, "market.batch_ms", "is 7, and the running platform has 300"),
        ({"consortium.nodes": 7}, "consortium.nodes", "has 4"),
        ({"servers": [{"ask": 5}] * 4}, "servers.0.ask", "is 5, and the running platform has 0.024"),
        ({"enforce": True}, "enforce", "starts itself"),
        ({"virtual.validators": 4}, "virtual.validators", "starts itself"),
        ({"fleet.allocation": "tcr:priced"}, "fleet.allocation", "starts itself"),
        ({"chaos.faults": [{"at_s": 1, "for_s": 1, "kind": "slow", "nodes": [0]}]}, "chaos.faults[0].kind", "kill, pause"),
        ({"chaos.faults": [{"at_s": 1, "for_s": 99, "kind": "kill", "nodes": [0]}]}, "chaos.faults[0].for_s", "city.seconds"),
        ({"chaos.faults": [{"at_s": 1, "for_s": 1, "kind": "kill", "nodes": [4]}]}, "chaos.faults[0].nodes", "no node 4"),
        ({"chaos.faults": [{"at_s": 1, "for_s": 2, "kind": "kill", "nodes": [1]}] * 2}, "chaos.faults[1]", "same time"),
    ],
)  # fmt: skip
def test_what_needs_another_platform_is_refused_by_name(platform, settings, field, words):
    with pytest.raises(Refused) as refusal:
        work_on(platform, settings).checked_inputs(settings)
    assert refusal.value.field == field
    assert words in f"{refusal.value.detail} {refusal.value.fix}"


def test_a_key_may_state_what_the_platform_has_and_a_stored_piece_is_not_trusted(platform):
    stated = {"market.batch_ms": 300, "consortium.nodes": 4, "servers": [{"ask": 0.024}, {}, {}, {}]}
    assert not is_known(work_on(platform).checked_inputs(stated))


def test_real_money_and_another_platforms_board_are_refused(platform):
    with pytest.raises(Refused, match="no play money"):
        work_on(platform, genesis=msgspec.structs.replace(platform.genesis, chain_id=1))
    another = work_on(platform, genesis=msgspec.structs.replace(platform.genesis, time_ms=1))
    with pytest.raises(Refused, match="does not show the platform of --node"):
        another.checked_inputs({"chaos.faults": [{"at_s": 1, "for_s": 1, "kind": "kill", "nodes": [0]}]})


def test_an_experiment_with_its_own_platform_follows_the_schedule_too(tmp_path, monkeypatch):
    monkeypatch.setattr(loop_lag, "_MOST_LAG_MS", 1e9)  # no time is checked, so a busy machine will do
    monkeypatch.setattr(node_costs, "_TIMEOUT_S", 600)
    cut = {"at_s": 1, "for_s": 2, "kind": "cut", "nodes": [0]}
    settings = {**SMALL, "faults.allowed": True, "market.batch_ms": 500, "market.audit_bps": 0, "chaos.faults": [cut]}
    sweep("load", settings, {}, [1], tmp_path)
    [run], seconds = rows(tmp_path / "results.csv"), rows(tmp_path / "seconds.csv")
    assert sum(int(row["sent"]) for row in seconds) == int(run["tasks"]) > 0
    assert "cut node 0" in {row["faults"] for row in seconds}
    assert (run["cpu_s_per_task"], float(run["messages_commit_per_task"]) > 0) == ("", True)
