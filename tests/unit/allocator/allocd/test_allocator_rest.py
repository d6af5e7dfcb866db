"""The allocator as a newcomer's curl, a generated client and a web page use it."""

import json
import os
import re
import subprocess
from functools import partial
from pathlib import Path

import httpx2
import pytest
from fastapi.testclient import TestClient

from edgora.adapters.bus.memory_bus import MemoryBus
from edgora.adapters.net.web_server import WebServer
from edgora.allocator import papers, registry
from edgora.allocator.allocd import Planner, WorkerStatus, solve_in_thread
from edgora.allocator.allocd.app import Metrics, create_app
from edgora.allocator.allocd.jobs import Jobs, Limits
from edgora.allocator.allocd.jobs.process import validate_request
from edgora.allocator.allocd.jobs.requests import MAX_REQUEST_OCTETS, read_job
from edgora.allocator.allocd.rest.guards import add_guards, read_access
from edgora.allocator.fleet.plan_messages import read_request
from edgora.deploy.launch.allocator_port import listen_for_allocator
from edgora.ue.replanning import PlanService
from edgora.wire.encoding.large_json import LARGE_BYTES
from support.checks.openapi_checks import Service, fuzz, generated_client

PAGE = "http://localhost:3000"
LARGE = 2**63 - 1
slow = pytest.mark.slow


def allocator(jobs=None, host="127.0.0.1"):
    app = create_app(
        partial(WorkerStatus, "exact", 0, True, None), Metrics("exact", 0), Planner(MemoryBus(), solve_in_thread), jobs
    )
    add_guards(app, read_access(host))
    return TestClient(app, base_url="http://127.0.0.1")


@pytest.fixture(scope="module")
def http(tmp_path_factory):
    jobs = Jobs(tmp_path_factory.mktemp("jobs"))
    with allocator(jobs) as client:
        client.portal.call(jobs.open)
        yield client
        client.portal.call(jobs.close)


def through_javascript(answer):
    """Return an answer as JavaScript would send it on: all numbers are doubles, and 1.0 has become 1."""

    def double(text):
        return int(float(text)) if float(text).is_integer() and abs(float(text)) < 1e21 else float(text)

    assert answer.is_success, answer.text
    passed = json.loads(answer.text, parse_int=double, parse_float=double, parse_constant=pytest.fail)
    assert passed == answer.json()
    return passed


def examples(http, path):
    body = through_javascript(http.get("/openapi.json"))["paths"][path]["post"]["requestBody"]
    return [example["value"] for example in body["content"]["application/json"]["examples"].values()]


def pages(http, path, **query):
    while True:
        page = http.get(path, params=query).json()
        assert set(page) == {"items", "cursor"}
        assert len(page["items"]) <= query["limit"]
        yield from page["items"]
        if not page["cursor"]:
            return
        query["cursor"] = page["cursor"]


@slow
@pytest.mark.parametrize("name", papers.names())
def test_a_papers_examples_run_and_its_answers_survive_javascript(http, name):
    def post(verb, example=-1, **more):
        path = f"/problems/{name}/{verb}"
        return through_javascript(http.post(path, content=json.dumps(examples(http, path)[example] | more)))

    written = post("solve", 0)
    assert post("score", solution=written)["objective"] == pytest.approx(written["objective"])
    assert post("score")["holds"]
    assert post("draw", seed=LARGE)["seed"] == str(LARGE)
    solution = post("solve", seed=str(LARGE))
    assert (solution["solver"], solution["seed"]) == (papers.paper(name).compared[0], str(LARGE))
    score = post("score", draw={}, instance=post("draw"), solution=solution | {"trace": __file__})
    assert score["holds"], score["problems"]
    assert score["objective"] == pytest.approx(solution["objective"])


@slow
@pytest.mark.parametrize("name", papers.names())
def test_every_field_of_an_instance_is_described(http, name):
    schemas = http.get("/openapi.json").json()["components"]["schemas"]
    fields = schemas[f"{name.title()}InstanceFile"]["properties"]
    assert [field for field, schema in fields.items() if not schema.get("description")] == []
    assert "version" not in examples(http, f"/problems/{name}/solve")[0]["instance"]


@slow
def test_the_examples_of_jobs_and_plans_are_accepted(http, tmp_path):
    for example in examples(http, "/jobs"):
        validate_request(read_job(json.dumps(example).encode()), tmp_path)
    wallet = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed"
    for example in examples(http, "/plan"):
        example["users"][0]["ue"] = wallet
        plan = through_javascript(http.post("/plan", json=example, headers={"Origin": "http://127.0.0.1"}))
        assert (plan["fallback"], plan["ues"][0]["ue"]) == ("", wallet.lower())
    example["users"][0]["ue"] = wallet.replace("aA", "Aa")
    assert http.post("/plan", json=example).json()["field"] == "users[0].ue"


@slow
def test_a_job_trains_what_a_request_solves_with_and_lists_have_pages(http):
    small = {"U": 3, "M": 2, "horizon": 5}
    train = {
        "kind": "train",
        "problem": "baas",
        "algo": "ddqn",
        "seed": LARGE,
        "settings": {**small, "slots": 64, "hidden": [8, 8]},
    }
    large = http.post("/problems/baas/draw", json={"seed": LARGE, "settings": {"slots": 200}})
    assert len(large.content) > LARGE_BYTES
    solve = {"kind": "solve", "problem": "baas", "solver": "ddqn", "instance": large.json()}
    trained, solved = (http.post("/jobs", json=job).json()["id"] for job in (train, solve))
    for job, file in ((trained, "policy.card.json"), (solved, "instance.json")):
        http.get(f"/jobs/{job}/events")
        assert http.get(f"/jobs/{job}").json()["state"] == "finished"
        fetched = http.get(f"/jobs/{job}/files/{file}")
        assert fetched.json()["seed"] == LARGE  # a number, as version 0.4 wrote it
    assert registry.problem("baas").load_instance(fetched.content).seed == LARGE
    request = {"solver": "ddqn", "draw": small}
    assert "train it" in http.post("/problems/baas/solve", json=request).json()["fix"]
    assert http.post("/problems/baas/solve", json=request | {"settings": {"file": f"job:{trained}"}}).is_success

    assert [job["id"] for job in pages(http, "/jobs", limit=1, state="finished")][:2] == [solved, trained]
    assert set(http.get("/jobs").json()) == {"items", "running", "queued", "most_running", "most_kept"}
    problems = {entry["name"]: entry for entry in pages(http, "/problems", limit=2)}
    assert tuple(problems) == papers.names()
    assert all(entry["settings"] for entry in problems.values())
    assert [entry["name"] for entry in pages(http, "/solvers", limit=3, problem="tcr")] == problems["tcr"]["solvers"]


@slow
def test_the_manuals_curl_commands_run(http):
    page = (Path(__file__).parents[4] / "docs/papers.md").read_text()
    with listen_for_allocator(0, print) as listener:
        script = re.search(r"## By REST.*?```sh(.*?)```", page, re.DOTALL)[1]
        script = script.replace("8190", str(listener.getsockname()[1]))
        web = http.portal.call(WebServer.serve, http.app, listener)
        try:
            printed = subprocess.check_output(["sh", "-ec", script], text=True)
        finally:
            http.portal.call(web.stop)
    assert '"holds":true' in printed
    assert '"state":"queued"' in printed


@slow
def test_a_refusal_names_its_field(http):
    solve = "/problems/baas/solve"
    for path, body, status, field in [
        ("/problems?nam=tcr", None, 400, "query.nam"),
        ("/jobs?limit=1&status=failed", None, 400, "query.status"),
        ("/solvers?cursor=x", None, 400, "query.cursor"),
        ("/problems/chess/draw", {}, 404, "path.problem"),
        ("/problems/tcr/draw?seed=1", {}, 400, "query.seed"),
        ("/problems/tcr/draw", {"settings": {"n": 3}}, 400, "settings.n"),
        ("/problems/tcr/score", {"solution": {}}, 400, "solution.problem"),
        (solve, {"solver": "best"}, 400, "solver"),
        (solve, {"solver": "mine:Policy"}, 400, "solver"),
        (solve, {"solver": "exact", "sead": 1}, 400, "sead"),
        (solve, {"solver": "exact", "time_limit_s": 31}, 400, "time_limit_s"),
        (solve, {"solver": "ddqn", "settings": {"file": "policy.npz"}}, 400, "settings.file"),
        (solve, " " * MAX_REQUEST_OCTETS, 413, "body"),
        (solve, None, 405, None),
    ]:
        answer = http.request("GET" if body is None else "POST", path, json=body)
        assert (answer.status_code, answer.json()["field"]) == (status, field), answer.text
        assert (answer.headers["content-type"], bool(answer.json()["fix"])) == ("application/problem+json", True)
    assert http.put("/jobs").headers["allow"] == "GET, HEAD, POST"


@slow
def test_a_generated_client_draws_solves_and_scores(http, tmp_path):
    with generated_client(Service(http), tmp_path) as client:
        models = client.models
        instance = client.call("POST", "/problems/mta/draw", body=models.MtaDrawRequest(seed=3)).parsed
        request = models.MtaSolveRequest(solver=models.MtaSolveRequestSolver.GREEDY, instance=instance)
        solution = client.call("POST", "/problems/mta/solve", body=request).parsed
        request = models.MtaScoreRequest(instance=instance, solution=solution)
        assert client.call("POST", "/problems/mta/score", body=request).parsed.holds
        assert isinstance(client.call("GET", "/jobs", limit=1).parsed, models.JobPage)


@slow
def test_drawn_requests_get_the_answers_of_the_document(http):
    costly = [f"/problems/{name}/solve" for name in ("tcr", "dpe", "privacy", "mta")]  # baas has the same route
    assert fuzz(Service(http), skip=costly) >= 26


@slow
def test_a_solve_ends_when_its_caller_hangs_up(http):
    body = json.dumps({"solver": "ga", "settings": {"generations": 10**9}}).encode()
    incoming, sent = [{"type": "http.disconnect"}, {"type": "http.request", "body": body}], []

    async def receive():
        return incoming.pop()

    async def send(message):
        sent.append(message)

    scope = {"type": "http", "method": "POST", "path": "/problems/baas/solve", "query_string": b""}
    http.portal.call(http.app, scope | {"headers": [(b"host", b"127.0.0.1")]}, receive, send)
    assert json.loads(sent[-1]["body"])["detail"] == "the client has left"
    assert http.post("/problems/baas/draw").is_success


@slow
async def test_the_first_caller_finds_the_solvers_imported(tmp_path, monkeypatch):
    monkeypatch.setattr("edgora.allocator.allocd.jobs.short_runner._WARM_UP_DELAY_S", 0)
    jobs = Jobs(tmp_path)
    try:
        await jobs.short.warm_up()
        loaded = await jobs.short.call(eval, "set(__import__('sys').modules)")
    finally:
        await jobs.close()
    assert {"cvxpy", "edgora.allocator.tcr.problem"} <= loaded


@slow
async def test_a_process_that_keeps_much_memory_is_replaced(tmp_path):
    jobs = Jobs(tmp_path)
    try:
        first, second = await jobs.short.call(os.getpid), await jobs.short.call(os.getpid)
        await jobs.short.call(exec, "import sys; sys.kept = b'x' * 2**29")
        assert first == second != await jobs.short.call(os.getpid)
    finally:
        await jobs.close()


@slow
def test_a_solver_that_ignores_its_deadline_is_ended(tmp_path):
    jobs = Jobs(tmp_path, Limits(request_cpu_s=0.5))
    with allocator(jobs) as http:
        endless = {"solver": "ga", "settings": {"generations": 10**9}}
        refused = http.post("/problems/baas/solve", json=endless).json()
        assert ("0.5 s of a processor" in refused["detail"], "/jobs" in refused["fix"]) == (True, True)
        assert http.post("/problems/baas/draw", json={"sead": 1}).json()["field"] == "sead", "a new process answers"
        http.portal.call(jobs.close)


@pytest.mark.parametrize(
    ("host", "names", "headers", "field"),
    [
        ("127.0.0.1", "", {"Host": "site.invalid"}, "Host"),
        ("127.0.0.1", "", {"Origin": "http://site.invalid"}, "Origin"),
        ("127.0.0.1", "", {"Sec-Fetch-Site": "cross-site"}, "Origin"),
        ("127.0.0.1", "", {"X-Forwarded-For": "192.0.2.1"}, "Authorization"),
        ("127.0.0.1", "proxy.test", {"Host": "proxy.test", "X-Forwarded-For": "192.0.2.1"}, None),
        ("0.0.0.0", "allocator", {"Host": "allocator:8190"}, None),
        ("0.0.0.0", "allocator", {"Host": "192.0.2.1:8190"}, None),
        ("0.0.0.0", "allocator", {"Host": "site.invalid"}, "Host"),
        ("0.0.0.0", "", {"Host": "tasks.allocators:8190"}, None),
        ("0.0.0.0", "", {"Host": "site.invalid", "Origin": "http://site.invalid"}, "Host"),
    ],
)
def test_only_its_own_names_and_pages_pass(monkeypatch, host, names, headers, field):
    monkeypatch.setenv("EDGORA_HOST_NAMES", names)
    monkeypatch.setenv("EDGORA_CORS_ORIGINS", f"*,{PAGE}")
    http = allocator(host=host)
    answer = http.get("/status", headers=headers)
    assert (answer.status_code, answer.json().get("field")) == (403 if field else 200, field)
    admitted = http.get("/status", headers={"Origin": PAGE})
    assert (admitted.status_code, admitted.headers["access-control-allow-origin"]) == (200, PAGE)


async def test_a_token_keeps_out_all_but_probes_and_the_fleet(monkeypatch):
    monkeypatch.setenv("EDGORA_ALLOCATOR_TOKEN", "0123456789abcdef")
    http = allocator()
    assert [http.get(path).status_code for path in ("/status", "/docs", "/metrics", "/readyz")] == [401, 200, 200, 200]
    request = read_request(json.dumps(examples(http, "/plan")[0] | {"policy": "tcr:gucaa"}).encode())
    assert (await PlanService("http://127.0.0.1", httpx2.ASGITransport(http.app)).plan(request)).ues


def test_a_second_platforms_allocator_gets_another_port():
    said = []
    with listen_for_allocator(0, said.append) as first:
        port = first.getsockname()[1]
        with listen_for_allocator(port, said.append) as second:
            assert said == [f"127.0.0.1:{port} is taken; the allocator gets port {second.getsockname()[1]}"]
