"""What a backend relies on: keyed requests pay once, jobs outlive their gateway, and cancelling loses nothing paid."""

import asyncio
import json
import random
import shutil
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from unittest import mock

import pytest

from edgora.client import AsyncChannel, AsyncClient, Program
from edgora.client.network.steps import Unreachable
from edgora.gateway.jobs import runner, table
from edgora.wire.errors import NoAnswer, Refused
from support.plugins.sizes import sized
from virtual.test_gateway import SHOUT, charged, events, verify, wait_until_ordered
from virtual.test_programs import COPY, command

MATMUL, ASYNC = "/v1/run/matmul", {"Prefer": "respond-async"}


def product(n):
    return json.dumps({"a": [[n]], "b": [[3]]})


def keyed(key, **more):
    return {"Idempotency-Key": str(key), **more}


def address(http):
    return http.get("/v1/budget").json()["address"]


def billed(http):
    return sum(int(job["cost_wei"]) for job in http.get("/v1/jobs").json())


def tasks(platform, http):
    return platform.get(f"/v1/tasks?ue={address(http)}").json()["items"]


def later(module, hours):
    return mock.patch.object(module, "unix_ms", lambda now=module.unix_ms: now() + hours * 3_600_000)


@contextmanager
def requests_held(platform, part_of_url):
    """The gateway's requests to the nodes wait, until what this yields is called."""
    send, is_released = AsyncClient._send, asyncio.Event()

    async def send_late(client, transfer):
        if part_of_url in transfer.request.url:
            await is_released.wait()
        return await send(client, transfer)

    with mock.patch.object(AsyncClient, "_send", send_late):
        yield lambda: platform.loop.call_soon_threadsafe(is_released.set)


@pytest.fixture
def gateway(platform, tmp_path):
    """Each call starts the same gateway again."""
    return lambda **more: platform.gateway(is_play=True, folder=tmp_path / "kept", offered={"shout": SHOUT}, **more)


def test_a_key_names_one_job_at_the_same_moment_and_after_a_restart(gateway, platform, tmp_path):
    def ask(_=None):  # each form has a boundary of its own
        return http.post(MATMUL, files={"file": ("a.json", product(2))}, headers=keyed("a"))

    with gateway(channels=True) as http, ThreadPoolExecutor(4) as pool:
        answers = list(pool.map(ask, range(4)))
        (job,) = http.get("/v1/jobs").json()
    with gateway() as http:
        answers.append(ask())
        assert [answer.json()["c"] for answer in answers] == [[[6.0]]] * 5
        assert {answer.headers["edgora-job"] for answer in answers} == {job["id"]}
        assert sum("idempotent-replayed" in answer.headers for answer in answers) == 4
        assert http.get("/v1/jobs?idempotency_key=%22a%22").json() == [job]
        assert job["submitted_ms"] <= job["started_ms"] < job["ended_ms"]
        assert verify(tmp_path, platform, http.get(job["proof"]).content) == 0
        for path, n in ((MATMUL, 5), (f"{MATMUL}?verify=true", 2), ("/v1/run/shout", 2)):
            refused = http.post(path, files={"file": ("a.json", product(n))}, headers=keyed('"a"'))
            assert (refused.status_code, refused.json()["code"]) == (422, "key_reused")
        http.delete(f"/v1/jobs/{job['id']}")
        assert ask().status_code == 410
        assert len(tasks(platform, http)) == 1


@pytest.mark.slow
def test_a_keyed_job_goes_on_when_its_caller_hangs_up(gateway, platform):
    with gateway() as http:
        with platform.runs_held():
            with socket.create_connection(("127.0.0.1", http.base_url.port)) as caller:
                head = b"POST /v1/run/shout HTTP/1.1\r\nHost: localhost\r\nIdempotency-Key: a\r\nContent-Length: 1"
                caller.sendall(head + b"\r\n\r\nx")
                wait_until_ordered(http, platform.until(lambda: http.get("/v1/jobs").json())[0])
            waited = http.post("/v1/run/shout", content=b"x", headers=keyed("a", Prefer="respond-async, wait=1"))
            assert (waited.status_code, waited.json()["state"]) == (202, "running")
            assert waited.headers["preference-applied"] == "respond-async, wait=1"
        assert (
            http.post("/v1/run/shout", content=b"x", headers=keyed("a", Prefer="wait=600, respond-async")).text == "X"
        )
        assert len(tasks(platform, http)) == 1


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(sized(1, 20)))
def test_jobs_pay_once_wherever_restarts_strike(gateway, platform, seed):
    """Many have equal bodies, and must not take each other's tasks."""
    asked = [(MATMUL, product(n % 3)) if n % 2 else ("/v1/run/shout", "abc"[n % 3]) for n in range(16)]
    chance = random.Random(seed)

    def ask(n, **more):
        return http.post(asked[n][0], content=asked[n][1], headers=keyed(n, **more))

    with ThreadPoolExecutor(8) as pool:
        for count in (8, 12, 16):
            with gateway() as http:
                jobs = [answer.json() for answer in pool.map(lambda n: ask(n, **ASYNC), range(count))]
                stages = {chance.choice(["stored", "task", "verified"]), "succeeded"}
                next(event for event in events(http, chance.choice(jobs[-4:])) if event["stage"] in stages)
    with gateway() as http:
        for n, answer in enumerate(map(ask, range(16))):
            assert answer.json()["c"] == [[3 * (n % 3)]] if n % 2 else answer.text == "ABC"[n % 3]
            assert (answer.headers["edgora-job"], int(answer.headers["edgora-cost-wei"]) > 0) == (jobs[n]["id"], True)
        assert charged(platform, address(http)) == billed(http)
        assert all(len(job["tasks"]) == 1 for job in http.get("/v1/jobs").json())


@pytest.mark.slow
def test_uploads_outlive_it_and_a_job_keeps_the_program_that_it_was_accepted_for(gateway, platform, tmp_path):
    with platform.runs_held(), gateway() as http:
        http.put("/v1/programs/a.wasm", content=command(COPY.replace("(call $exit (i32.const 10))", "")))
        files, options = {"file": ("data/in.txt", b"rows")}, {"arg": ["-n", "two words"], "env": "A=b=c"}
        job = http.post("/v1/run/a.wasm", params=options, files=files, headers=ASYNC).json()
        last = next(event for event in events(http, job) if event["stage"] == "task")
        http.put("/v1/programs/a.wasm", content=SHOUT.read_bytes())
    (tmp_path / "kept").rename(tmp_path / "moved")
    with platform.gateway(is_play=True, folder=tmp_path / "moved") as http:
        assert list(events(http, job, **{"Last-Event-ID": last["id"]}))[-1]["stage"] == "succeeded"
        assert http.get(f"/v1/jobs/{job['id']}/files/copy.txt").content == b"rows"
        assert len(tasks(platform, http)) == 1
        assert http.post("/v1/run/a.wasm", content=b"x", headers=keyed("a")).text == "X"
        http.delete("/v1/programs/a.wasm")
        assert http.post("/v1/run/a.wasm", content=b"x", headers=keyed("a")).text == "X"


@pytest.mark.slow
@pytest.mark.parametrize(("path", "body"), [(MATMUL, product(2)), ("/v1/run/shout", "x")])
def test_a_cancel_that_comes_between_payment_and_delivery_keeps_the_result(gateway, platform, path, body):
    with gateway() as http, ThreadPoolExecutor(1) as pool, requests_held(platform, "/delivery") as release:
        task = wait_until_ordered(http, job := http.post(path, content=body, headers=ASYNC).json())
        platform.until(lambda: platform.get(f"/v1/tasks/{task}").json().get("result"))
        cancelled = pool.submit(http.post, f"/v1/jobs/{job['id']}/cancel")
        next(event for event in events(http, job) if event["stage"] == "cancelling")
        release()
        assert cancelled.result().is_success
        assert http.get(f"/v1/jobs/{job['id']}/result").content == http.post(path, content=body).content
        assert http.post(f"/v1/jobs/{job['id']}/cancel").json()["state"] == "succeeded"


@pytest.mark.slow
@pytest.mark.parametrize(("method", "route"), [("POST", "/cancel"), ("DELETE", "")])
def test_a_job_that_is_cancelled_before_it_has_resumed_ends_on_the_ledger(gateway, platform, method, route):
    def is_cancelled():
        seen = platform.get(f"/v1/tasks/{task}").json()
        return seen.get("cancelling") or (seen.get("reason") or {}).get("code") == "CANCELLED"

    with ExitStack() as held:
        held.enter_context(platform.runs_held())
        with gateway() as http:
            task = wait_until_ordered(http, job := http.post("/v1/run/shout", content=b"x", headers=ASYNC).json())
        with requests_held(platform, "/v1/") as release, gateway() as http, ThreadPoolExecutor(1) as pool:
            pool.submit(http.request, method, f"/v1/jobs/{job['id']}{route}")
            next(event for event in events(http, job) if event["stage"] == "cancelling")
            release()
            platform.until(is_cancelled, 60)
            held.close()
            list(events(http, job))
            assert http.get(f"/v1/jobs/{job['id']}").json()["tasks"] == [task]


@pytest.mark.slow
def test_a_key_gets_its_paid_result_once_a_missing_program_is_back(gateway, platform, tmp_path):
    with platform.runs_held(), gateway() as http:
        wait_until_ordered(http, job := http.post("/v1/run/shout", content=b"x", headers=keyed("a", **ASYNC)).json())
    with platform.gateway(is_play=True, folder=tmp_path / "kept") as http:
        assert list(events(http, job))[-1]["stage"] == "failed"
    with gateway() as http:
        assert http.post("/v1/run/shout", content=b"x", headers=keyed("a")).text == "X"
        for _ in range(2):  # a failure that was paid stays
            assert "new Idempotency-Key" in http.post("/v1/run/shout", content=b"1", headers=keyed("b")).json()["fix"]
        assert len(tasks(platform, http)) == 2


@pytest.mark.slow
def test_a_key_may_try_again_after_a_refusal_that_passes(gateway, platform):
    with platform.client() as edge:
        one = edge.plan(Program(SHOUT, b"a")).quote.maximum
    with gateway(limit=one + one // 2) as http:
        with platform.runs_held():
            wait_until_ordered(http, first := http.post("/v1/run/shout", content=b"a", headers=ASYNC).json())
            refused = http.post("/v1/run/shout", content=b"b", headers=keyed("b"))
        http.get(f"/v1/jobs/{first['id']}/result")
        platform.until(lambda: http.get("/v1/budget").json()["held_wei"] == "0")
        again = http.post("/v1/run/shout", content=b"b", headers=keyed("b"))
    assert (refused.status_code, again.text, again.headers["edgora-job"]) == (429, "B", refused.headers["edgora-job"])


@pytest.mark.slow
def test_a_job_whose_results_may_be_gone_does_not_pay_again(gateway, platform, tmp_path):
    with platform.runs_held(), gateway() as http:
        wait_until_ordered(http, http.post(MATMUL, content=product(2), headers=keyed("a", **ASYNC)).json())
    for file in (tmp_path / "kept").glob("journal.sqlite*"):  # as good as servers that have forgotten the task
        file.unlink()
    with later(runner, 2), gateway() as http:
        assert http.post(MATMUL, content=product(2), headers=keyed("a")).status_code == 410
        assert len(tasks(platform, http)) == 1


@pytest.mark.slow
def test_a_short_file_is_never_a_result_and_after_a_week_all_is_forgotten(gateway, tmp_path):
    with gateway() as http:
        http.post("/v1/run/shout", content=b"abc", headers=keyed("a"))
    next(file for file in tmp_path.glob("kept/spool/*/*") if file.read_bytes() == b"ABC").write_bytes(b"A")
    with later(table, 6 * 24), gateway() as http:
        assert "damaged" in http.post("/v1/run/shout", content=b"abc", headers=keyed("a")).json()["detail"]
    with later(table, 8 * 24), gateway() as http:
        assert (http.get("/v1/jobs").json(), list(tmp_path.glob("kept/spool/*/*"))) == ([], [])
    with gateway() as http:
        assert http.post("/v1/run/shout", content=b"d", headers=keyed("a")).text == "D"


@pytest.mark.slow
def test_a_call_in_a_channel_is_not_sent_again_after_a_kill(gateway, platform, tmp_path):
    path = "/v1/run/shout?channel=true"

    async def copy_as_a_kill_leaves_it():  # in the gateway's loop, so that nothing is written meanwhile
        shutil.copytree(tmp_path / "kept", tmp_path / "killed")

    with gateway() as http:
        with platform.runs_held():
            http.post(path, content=b"x", headers=keyed("a", **ASYNC))
            platform.until(lambda: tasks(platform, http))
            platform.run(copy_as_a_kill_leaves_it())
        assert http.post(path, content=b"x", headers=keyed("a")).text == "X"
    with platform.gateway(is_play=True, folder=tmp_path / "killed", offered={"shout": SHOUT}) as http:
        assert http.post(path, content=b"x", headers=keyed("a")).json()["code"] == "gone"


def test_a_call_in_a_channel_is_not_sent_again_when_its_answer_is_lost(gateway, monkeypatch):
    call, answers = AsyncChannel.__call__, []

    async def lose_the_first_answer(near, item):
        answers.append(await call(near, item))
        if len(answers) == 1:
            raise NoAnswer("network is unreachable", field="node")
        return answers[-1]

    monkeypatch.setattr(AsyncChannel, "__call__", lose_the_first_answer)
    with gateway() as http:
        answer = http.post("/v1/run/shout?channel=true", content=b"x")
    assert (answer.status_code, len(answers)) == (503, 1), answer.text


@pytest.mark.slow
def test_a_folder_serves_one_gateway_and_one_key(gateway, platform, tmp_path):
    with gateway(), pytest.raises(Refused, match="another gateway"), gateway():
        pass
    with pytest.raises(Refused, match="has the jobs of"), platform.gateway(folder=tmp_path / "kept"):
        pass


@pytest.mark.slow
def test_jobs_wait_through_an_outage_and_can_be_given_up_during_it(gateway, platform):
    with gateway() as http, ExitStack() as held:
        held.enter_context(platform.runs_held())
        given_up = http.post("/v1/run/shout", content=b"x", headers=ASYNC).json()
        wait_until_ordered(http, given_up)
        with mock.patch.object(AsyncClient, "_send", return_value=Unreachable("network is unreachable")):
            assert http.delete(f"/v1/jobs/{given_up['id']}").json()["state"] == "cancelled"
            held.close()
            platform.run(asyncio.sleep(61))  # the cached prices are stale now
            waited = http.post(MATMUL, content=product(2), headers=ASYNC).json()
            platform.run(asyncio.sleep(sized(45, 300)))
        assert http.get(f"/v1/jobs/{waited['id']}/result").json()["c"] == [[6.0]]
        assert "no node answers" in http.get(f"/v1/jobs/{waited['id']}/events").text
        assert len(tasks(platform, http)) == 2
        platform.until(lambda: billed(http) == sum(int(task["amount"]) for task in tasks(platform, http)))
