"""What the gateway's callers and operators learn while the consortium has no quorum."""

from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from edgora import NoResult
from edgora.client.maps.attempts import deliver_patiently
from edgora.client.network.steps import Pause
from edgora.wire.errors import NotFound
from support.plugins.sizes import sampled
from virtual.test_gateway_jobs import MATMUL, keyed, product, tasks


@pytest.mark.slow
@pytest.mark.parametrize("outage_s", sampled([0, 300]))
def test_a_waiting_request_with_a_key_learns_why_and_its_job_goes_on(platform, outage_s):
    with platform.gateway() as http:
        task = http.post(MATMUL, content=product(1)).headers["Edgora-Task"]
        assert platform.get(f"/v1/search?q={task}").json()["matches"] == [{"kind": "task", "id": task}]
        assert http.get("/readyz").status_code == 200
        for node in (2, 3):
            platform.stop_node(node)
        try:
            answer = http.post(MATMUL, content=product(2), headers=keyed("a"))
            job = answer.headers["Location"]
            assert http.get(job).json()["state"] == "running"
            for each in (answer, http.get(f"{job}/result"), http.get("/readyz")):
                assert (each.status_code, "3 are needed" in each.json()["detail"]) == (503, True), each.text
            metrics = http.get("/metrics").text.splitlines()
            assert {"edgora_gateway_ready 0.0", 'edgora_gateway_jobs{state="running"} 1.0'} <= set(metrics)
            platform.sleep(outage_s)
        finally:
            for node in (2, 3):
                platform.start_node(node)
        assert http.get(f"{job}/result").json().get("c") == [[6.0]], http.get(job).text
        assert sum(bool(task["result"]) for task in tasks(platform, http)) == 2


@pytest.mark.slow
def test_without_a_key_only_a_request_that_has_paid_nothing_gets_503(platform):
    with platform.gateway() as http, ThreadPoolExecutor(1) as pool:
        http.post(MATMUL, content=product(1)).raise_for_status()
        for node in (2, 3):
            platform.stop_node(node)
        try:
            signed = pool.submit(http.post, MATMUL, content=product(2))
            platform.until(lambda: http.get("/v1/jobs?state=running").json())
            platform.sleep(60)
            refused = [http.post(MATMUL, content=product(3)) for _ in range(3)]
            assert not signed.done()
            keyed_job = http.post(MATMUL, content=product(4), headers=keyed("a")).headers["Location"]
        finally:
            for node in (2, 3):
                platform.start_node(node)
        assert [(answer.status_code, "nothing was paid" in answer.text) for answer in refused] == [(503, True)] * 3
        assert signed.result().json()["c"] == [[6.0]]
        platform.until(lambda: http.get("/readyz").is_success)
        assert http.post(MATMUL, content=product(3)).json()["c"] == [[9.0]]
        assert http.get(f"{keyed_job}/result").json()["c"] == [[12.0]]
        assert len(tasks(platform, http)) == 4


@pytest.mark.parametrize(("reason", "status"), [("NOTHING_FILED", 503), ("CANCELLED", 503), ("BAD_INPUT", 400)])
def test_a_task_that_the_platform_has_lost_is_no_bad_request(platform, monkeypatch, reason, status):
    def lose(session, ticket, *_, **__):
        yield from ()
        cause = SimpleNamespace(code=reason)
        raise NoResult(SimpleNamespace(why="lost", reason=cause, executor=0, offer=ticket.offer, reopened=0))

    monkeypatch.setattr("edgora.client.maps.attempts.deliver_patiently", lose)
    with platform.gateway() as http:
        assert http.post(MATMUL, content=product(3), headers={"Idempotency-Key": reason}).status_code == status


def test_a_key_goes_on_with_a_paid_task_that_the_nodes_did_not_know_for_a_while(platform, monkeypatch):
    def forget(*arguments, **options):
        yield from deliver_patiently(*arguments, **options)
        raise NotFound("no such task")

    with platform.gateway() as http:
        with monkeypatch.context() as patch:
            patch.setattr("edgora.client.maps.attempts.deliver_patiently", forget)
            first = http.post(MATMUL, content=product(3), headers={"Idempotency-Key": "kept"})
        assert (first.status_code, "new Idempotency-Key" in first.text) == (503, False)
        assert http.post(MATMUL, content=product(3), headers={"Idempotency-Key": "kept"}).json()["c"] == [[9.0]]
        assert len(tasks(platform, http)) == 1


def test_a_key_whose_paid_task_is_lost_gets_a_status_that_no_client_retries(platform, monkeypatch):
    def lose(session, ticket, *arguments, **options):
        yield from deliver_patiently(session, ticket, *arguments, **options)
        cause = SimpleNamespace(code="NOTHING_FILED")
        raise NoResult(SimpleNamespace(why="lost", reason=cause, executor=0, offer=ticket.offer, reopened=0))

    monkeypatch.setattr("edgora.client.maps.attempts.deliver_patiently", lose)
    with platform.gateway() as http:
        for _ in range(2):
            answer = http.post(MATMUL, content=product(3), headers={"Idempotency-Key": "lost"})
            assert (answer.status_code, "new Idempotency-Key" in answer.json()["fix"]) == (410, True)


@pytest.mark.slow
def test_a_full_backlog_leaves_places_for_a_caller_who_waits(platform, monkeypatch):
    monkeypatch.setattr("edgora.gateway.jobs.runner._MOST_IN_BACKGROUND", 40)
    with platform.gateway() as http:
        http.post(MATMUL, content=product(1)).raise_for_status()
        for node in (2, 3):  # so that no job ends
            platform.stop_node(node)
        try:
            backlog = [http.post(f"{MATMUL}?wait=false", content=product(n)) for n in range(41)]
            assert [answer.status_code for answer in backlog] == [202] * 40 + [429]
            waiting = http.post(MATMUL, content=product(50), headers=keyed("a")).headers["Location"]
            states = [http.get(job).json()["state"] for job in (backlog[39].headers["Location"], waiting)]
            assert states == ["queued", "running"]
        finally:
            for node in (2, 3):
                platform.start_node(node)
        assert http.get(f"{backlog[39].headers['Location']}/result").json()["c"] == [[117.0]]


def test_a_gateway_that_gets_results_is_ready_although_statuses_come_late(platform, monkeypatch):
    def ask_slowly(_session):
        yield Pause(60_000)

    monkeypatch.setattr("edgora.gateway.jobs.quorum.require_quorum", ask_slowly)
    with platform.gateway() as http:
        assert http.get("/readyz").status_code == 503
        platform.sleep(3)
        http.post(MATMUL, content=product(2)).raise_for_status()
        assert http.get("/readyz").status_code == 200
        platform.sleep(20)
        assert http.get("/readyz").status_code == 503
