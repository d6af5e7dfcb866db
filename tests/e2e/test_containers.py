"""The platform in containers: it comes up whole and hardened, pays, and tells nobody."""

import asyncio
import ctypes
import json
import os
import re
import secrets
import socket
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import wasmtime

from e2e.stack import (
    CONTAINER_TIMEOUT,
    NODES,
    ONE_SHOTS,
    PATIENCE_MS,
    PLATFORM,
    ROOT,
    SERVICES,
    VOLUMES,
    Stack,
    disguises,
    docker_client,
    run,
    run_container,
    told,
    volumes_tell,
)
from edgora.client import Program
from edgora.client.kernels import order_for_kernel, order_for_module
from edgora.compute.runtimes.environments.guest.confinement import lack
from edgora.deploy.scenario import load
from edgora.kernels.bundled import verify_output
from edgora.kernels.images import photo
from edgora.wire import rest
from support.checks.first_curl import assert_allocator_solves, assert_curl_returns_edges, assert_own_page_is_admitted
from support.platforms import web
from support.platforms.waiting import eventually
from support.samples import small_models

pytestmark = [pytest.mark.docker, CONTAINER_TIMEOUT]


LAST_BYTES = bytes(
    wasmtime.wat2wasm("""
(module
  (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_seek" (func $seek (param i32 i64 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 4096)
  (data (i32.const 0) "data.bin")
  (data (i32.const 16) "\\40\\00\\00\\00\\10\\00\\00\\00")
  (func (export "_start") (local $i i32)
    (loop $again (br_if $again (i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 1))) (i32.const 300000000))))
    (drop (call $open (i32.const 3) (i32.const 0) (i32.const 0) (i32.const 8) (i32.const 0)
                      (i64.const 6) (i64.const 0) (i32.const 0) (i32.const 24)))
    (drop (call $seek (i32.load (i32.const 24)) (i64.const -16) (i32.const 2) (i32.const 32)))
    (drop (call $read (i32.load (i32.const 24)) (i32.const 16) (i32.const 1) (i32.const 32)))
    (drop (call $write (i32.const 1) (i32.const 16) (i32.const 1) (i32.const 32)))))
""")
)
"""Takes 256 MiB of memory, lasts long enough to get a worker process, and prints the last 16 bytes of data.bin."""


MODEL_INPUT = [[1, 2, 3, 4, 5, 6, 7, 8]]


async def settles(stack: Stack, first: int = 0) -> rest.Task:
    """A new task is computed, right, and paid."""
    order = replace(order_for_kernel("sobel", photo(), {}), patience_ms=PATIENCE_MS)
    async with stack.client(first) as client:
        ticket = await client.submit(order, patience_ms=PATIENCE_MS)
        delivery = await client.deliver(ticket)
        assert verify_output("sobel", order.plaintext, delivery.output)
        task = await client.finish(ticket.task)
    assert task.state == "SETTLED", task.why
    assert int(task.amount) == delivery.cost > 0
    return task


# ---- it comes up -----------------------------------------------------------------------------------------------------


async def test_everything_comes_up_healthy(stack: Stack) -> None:
    await stack.all_well()


async def test_the_fleet_ends_its_tasks(stack: Stack) -> None:
    await stack.fleet_done()
    words = stack.compose("logs", "--no-color", "fleet").decode()
    assert stack.containers()["fleet"]["State"]["ExitCode"] == 0, words
    assert re.search(r"(\d+) of \1 tasks settled or refunded", words), words
    for port in (stack.board_port, stack.gateway_port, stack.allocator_port, stack.ports[0], stack.chain_port):
        assert f"http://127.0.0.1:{port}" in words
    assert re.search(r"1\. Sealed .* RSA .*\n.*2\. Ordered .* PBFT(.*\n){5}.*7\. Paid +the contract", words), words
    assert "staged" in words
    assert (await eventually(lambda: web.get(f"{stack.urls[1]}/v1/batches/1").json()["gas_fee"])) == "0"


async def test_the_papers_own_algorithms_decide_and_the_city_lives_on(stack: Stack) -> None:
    """On a busy machine some proposals come too late, so this waits for the city's further tasks."""
    await stack.fleet_done()
    own = {"mta": "qlearning-explore", "tcr": "tcr:dashf", "dpe": "dpe:daur", "baas": "baas:ddqn", "privacy": "DRLO"}
    allocator = f"http://127.0.0.1:{stack.allocator_port}"
    async with web.async_client() as http:

        async def items(url: str) -> list[dict]:
            return (await http.get(url)).json()["items"]

        async def all_have_decided() -> bool:
            for url in (allocator, *(f"{node}/v1" for node in stack.urls)):
                newest = {paper["name"]: paper["newest"] for paper in await items(f"{url}/papers")}
                if {name: decision["algorithm"] for name, decision in newest.items()} != own:
                    return False
                assert all(None not in (d["value"], d["baseline_value"]) for d in newest.values()), newest
            rounds = await items(f"{allocator}/papers/mta/decisions?limit=200")
            tasks = await items(f"{stack.urls[0]}/v1/tasks?limit=200")
            return any(r["is_contested"] for r in rounds) and {task["executor"] for task in tasks} >= set(NODES)

        await eventually(all_have_decided, 1.0)
        stack.clock.stop()
        for paper in own:
            first = (await items(f"{allocator}/papers/{paper}/decisions?limit=200"))[-1]
            assert stack.clock.seconds_at(first["time_ms"]) < 180, paper
        [slot] = await items(f"{stack.board_url}/nodes/3/v1/papers/privacy/decisions?limit=1&instance=true")
        again = await http.post(
            f"{stack.board_url}/allocator/decisions/solve", json={"decision": slot, "solver": "DRLO"}, timeout=300
        )
        assert again.json()["value"] == pytest.approx(slot["value"])
        parts = (await http.get(f"{stack.urls[3]}/v1/positions")).json()["parts"]
        assert {part["paper"] for part in parts} == {"tcr", "dpe", "privacy"}, "as the page says it"
        placed = [
            p["task"] for r in await items(f"{allocator}/papers/mta/decisions?limit=200") for p in r["placements"]
        ]
        credits = [(await http.get(f"{allocator}/tasks/{task}/why")).json()["decided_by"] for task in placed]
        authors = {(c["server"]["paper"], c["share"]["paper"]) for c in credits if c["server"]}
        assert ("mta", None) in authors, "some phones compete in rounds"
        assert authors & {("tcr", "tcr"), ("dpe", "dpe")}, "and some keep to their plans"

    script = re.search(r"## All five at once.*?```sh(.*?)```", (ROOT / "docs/papers.md").read_text(), re.DOTALL)[1]
    said = await asyncio.to_thread(run, "sh", "-ec", script.replace("8100", str(stack.ports[0])))
    assert b'"decided_by":{"server":{' in said.stdout

    async def city_was_paid() -> bool:
        return b"SETTLED" in await asyncio.to_thread(stack.container("city").logs)

    await eventually(city_was_paid, 1.0)
    stack.container("city").stop()  # the tests that follow need the processors


def test_every_container_is_hardened(stack: Stack) -> None:
    published = {}
    containers = stack.containers()
    assert {*SERVICES, *ONE_SHOTS, "fleet", "city", "science"} == set(containers)
    for service, found in containers.items():
        host = found["HostConfig"]
        assert host["ReadonlyRootfs"], service
        assert host["CapDrop"] == ["ALL"], service
        assert not host["CapAdd"], service
        assert not host["Privileged"], service
        assert "no-new-privileges:true" in host["SecurityOpt"], service
        for port, bindings in (host["PortBindings"] or {}).items():
            for binding in bindings:
                assert binding["HostIp"] == "127.0.0.1", (service, port)
                published[service, port] = int(binding["HostPort"])
        if service == "faults":
            continue  # it owns the engine's socket, and nobody reaches it: test_faults_in_containers
        assert found["Config"]["User"] not in {"", "0", "root"}, service
        if found["Config"]["Image"].startswith("edgora-"):
            user = {"science": "10002:10001", "chain": "1000:1000"}.get(service, "10001:10001")
            assert found["Config"]["User"] == user, service
        assert all(mount["Type"] == "volume" or not mount["RW"] for mount in found["Mounts"]), service
    assert published == {
        **{(f"node{i}", "8000/tcp"): port for i, port in enumerate(stack.ports)},
        ("chain-door", "8545/tcp"): stack.chain_port,
        ("board", "8080/tcp"): stack.board_port,
        ("gateway", "8070/tcp"): stack.gateway_port,
        ("allocator", "8190/tcp"): stack.allocator_port,
        ("prometheus", "9090/tcp"): stack.prometheus_port,
    }


def test_the_chains_port_refuses_web_pages(stack: Stack) -> None:
    question = {"jsonrpc": "2.0", "id": 1, "method": "eth_chainId", "params": []}
    statuses = [
        web.post(f"http://127.0.0.1:{stack.chain_port}", json=question, headers=headers).status_code
        for headers in ({}, {"Host": "other-site.invalid"}, {"Origin": "http://other-site.invalid"})
    ]
    assert statuses == [200, 403, 403]


def test_the_kernel_agrees_that_nobody_is_root(stack: Stack) -> None:
    for service in PLATFORM:
        words = stack.exec(service, "sh", "-c", "cat /proc/1/status; touch /etc/x && echo wrote: 1; true").decode()
        status = dict(line.split(":", 1) for line in words.splitlines())
        assert "0" not in status["Uid"].split(), service
        assert int(status["CapEff"], 16) == int(status["CapPrm"], 16) == int(status["CapBnd"], 16) == 0, service
        assert status["NoNewPrivs"].strip() == "1", service
        assert "wrote" not in status, service


@pytest.mark.skipif(bool(lack()), reason=lack())
async def test_numpy_runs_confined_and_as_a_user_without_keys(stack: Stack) -> None:
    await stack.all_well()
    async with stack.client(0) as client:
        assert await client.call(lambda: (np.arange(100_000).sum(), os.getuid())) == (4_999_950_000, 10002)
        # Through the C library, because the client refuses Python's sockets before it pays.
        family, kind = int(socket.AF_INET), int(socket.SOCK_STREAM)
        assert await client.call(lambda: ctypes.CDLL(None).socket(family, kind, 0)) == -1


def test_a_node_mounts_its_own_secrets_only(stack: Stack) -> None:
    own = {i: {f"{stack.project}_{name}" for name in ("genesis", "models", "environments", f"node{i}")} for i in NODES}
    own[0].add(f"{stack.project}_deployer")  # the development faucet
    containers = stack.containers()
    for i in NODES:
        mounts = containers[f"node{i}"]["Mounts"]
        assert {mount["Name"] for mount in mounts if mount["Type"] == "volume"} == own[i]
        assert not any(mount["RW"] for mount in mounts if mount.get("Name") not in {f"{stack.project}_node{i}"})
    for service in ("allocator", "fleet", "city", "redis", "chain", "board", "gateway", "science"):
        names = {mount.get("Name", "") for mount in containers[service]["Mounts"]}
        assert not any("node" in name or "deployer" in name for name in names), service
    modes = stack.exec("node1", "stat", "--format", "%a %u", "/node/signer.key", "/node")
    assert modes.decode().split() == ["600", "10001", "700", "10001"]


@pytest.mark.parametrize(
    ("image", "present", "absent"),
    [
        ("edgora-node", ["fastapi", "wasmtime", "web3"], ["numpy", "scipy", "highspy", "cvxpy", "eth_tester", "eth"]),
        ("edgora-gateway", ["fastapi", "numpy", "onnx"], ["onnxruntime", "huggingface_hub", "tokenizers", "scipy"]),
        (
            "edgora-fleet",
            ["numpy", "wasmtime"],
            ["scipy", "highspy", "cvxpy", "eth_tester", "eth", "eth_account", "fastapi"],
        ),
        ("edgora-allocator", ["scipy", "highspy", "cvxpy", "torch"], ["eth_tester", "eth"]),
    ],
)
def test_an_image_holds_what_it_needs(stack: Stack, image: str, present: list[str], absent: list[str]) -> None:
    program = "import importlib.util as u, json, sys; print(json.dumps([bool(u.find_spec(m)) for m in sys.argv[1:]]))"
    found = json.loads(run_container(image, "-c", program, *present, *absent, entrypoint="python"))
    assert found == [True] * len(present) + [False] * len(absent)


async def test_a_photo_is_computed_and_paid(stack: Stack) -> None:
    await settles(stack)


def test_one_curl_without_a_token_returns_the_edges_of_a_photo(stack: Stack, tmp_path: Path) -> None:
    assert_curl_returns_edges(f"http://127.0.0.1:{stack.gateway_port}", tmp_path)


def test_the_allocator_solves_and_every_service_admits_a_developers_page(stack: Stack) -> None:
    gateway, allocator = (f"http://127.0.0.1:{port}" for port in (stack.gateway_port, stack.allocator_port))
    assert_allocator_solves(allocator)
    assert_own_page_is_admitted(
        node=stack.urls[0], gateway=gateway, allocator=allocator, board=stack.board_url, chain=stack.chain_url
    )


def test_a_node_in_a_container_serves_its_reference(stack: Stack) -> None:
    for path in ("/", "/docs", "/docs/swagger-ui-bundle.js"):
        assert web.get(stack.urls[0] + path).status_code == 200, path


async def test_nodes_divide_the_host_and_run_a_program_with_a_file_in_a_worker(stack: Stack, tmp_path: Path) -> None:
    """Worker processes, the cache of compiled modules and stored files all do without a writable root."""
    (tmp_path / "data.bin").write_bytes(data := secrets.token_bytes(3 * 2**20))
    async with stack.client() as client:
        terms = [server.advert.terms for server in await client.servers()]
        program = Program(
            LAST_BYTES, files=[tmp_path / "data.bin"], memory="300MiB", fuel_limit=10**10, verify=True, deadline=500
        )
        result = await client.run(program)
        assert (await client.finish(result.ticket.task)).state == "SETTLED"
    assert result.stdout == data[-16:]
    assert 0 < sum(sold.cores for sold in terms) <= 1000 * docker_client().info()["NCPU"]
    assert max(sold.memory_mib for sold in terms) * 2**20 < stack.containers()["node0"]["HostConfig"]["Memory"]


async def test_the_board_names_the_nodes_as_this_host_reaches_them_and_they_answer_its_page(stack: Stack) -> None:
    origin = stack.board_url
    async with web.async_client() as browser:

        async def learned() -> bool:
            told = (await browser.get(f"{origin}/board.json")).json()
            return [node["url"] for node in told["nodes"]] == stack.urls

        await eventually(learned)
        page = await browser.get(origin)
        assert (page.status_code, page.headers["content-type"]) == (200, "text/html; charset=utf-8")
        assert "connect-src 'self';" in page.headers["content-security-policy"]
        for node in NODES:
            assert (await browser.get(f"{origin}/nodes/{node}/v1/info")).json()["server"] == node
        shipped = re.findall(r'(?:src|href)="(static/[^"]+)"', page.text)
        assert len(shipped) > 2, "the wheel in the image carries the page's files"
        for path in shipped:
            assert (await browser.get(f"{origin}/{path}")).status_code == 200, path
        for url in stack.urls:
            answer = await browser.get(f"{url}/v1/info", headers={"Origin": origin})
            assert answer.headers["access-control-allow-origin"] == origin
            other = await browser.get(f"{url}/v1/info", headers={"Origin": "http://127.0.0.1:1"})
            assert "access-control-allow-origin" not in other.headers


@pytest.mark.needs("minutes in which four nodes build their runtime for models")
def test_an_own_model_runs(stack: Stack, tmp_path: Path) -> None:
    gateway = f"http://127.0.0.1:{stack.gateway_port}"
    upload = web.put(f"{gateway}/v1/programs/dense.onnx", content=small_models.dense().SerializeToString())
    assert upload.status_code == 201, upload.text
    job = web.post(f"{gateway}/v1/run/dense.onnx", json={"x": MODEL_INPUT}, headers={"Prefer": "respond-async"})
    assert job.status_code == 202, job.text
    answer = web.get(f"{gateway}{job.headers['Location']}/result")
    assert answer.status_code == 200, answer.text
    path = small_models.save(small_models.dense(), tmp_path / "dense.onnx")
    expected = small_models.reference(path, {"x": np.array(MODEL_INPUT, np.float32)})["y"]
    np.testing.assert_allclose(answer.json()["y"], expected, atol=1e-4)


def test_no_ready_model_is_offered(stack: Stack) -> None:
    gateway = f"http://127.0.0.1:{stack.gateway_port}"
    step = "EDGORA_NODE_IMAGE=edgora-native docker compose --profile models up --detach"
    assert not {one["name"] for one in web.get(f"{gateway}/v1/programs").json()} & {"classify", "detect", "embed"}
    assert web.post(f"{gateway}/v1/run/embed", content=b"a text").json()["fix"] == step
    board = web.get(f"{stack.board_url}/board.json").json()
    assert (board["models"], board["models_fix"]) == ([], step)


async def test_a_training_job_reports_torch(stack: Stack) -> None:
    order = {"kind": "train", "problem": "baas", "algo": "ddqn", "settings": {"slots": 400}}
    async with web.async_client(base_url=f"http://127.0.0.1:{stack.allocator_port}") as allocator:
        job = (await allocator.post("/jobs", json=order)).json()
        await allocator.get(f"/jobs/{job['id']}/events")  # the stream ends with the job
        job = (await allocator.get(f"/jobs/{job['id']}")).json()
    assert (job["state"], job["result"]["library"]) == ("finished", "torch"), job
    assert job["result"]["updates"] > 0


def test_doctor_finds_the_stack_in_order_and_its_ports_taken(stack: Stack, tmp_path) -> None:
    nodes = [word for url in stack.urls for word in ("--node", url)]
    ports = ["--port", str(stack.ports[0])]
    options = ["--rpc", stack.chain_url, "--slots", "0", "--folder", str(tmp_path), "--json"]
    command = [sys.executable, "-c", "from edgora.cli import main; main()", "doctor", *nodes, *ports, *options]
    done = subprocess.run(command, capture_output=True, check=False)
    document = json.loads(done.stdout)
    findings = {finding["name"]: finding for finding in document["findings"]}
    assert done.returncode == 0, findings
    assert document["ok"]
    taken = findings[f"port {stack.ports[0]}"]
    assert taken["verdict"] == "warn"
    assert "taken" in taken["sentence"]
    assert taken["fix"]
    assert findings["chain"]["verdict"] == findings["engine"]["verdict"] == "ok"
    for url in stack.urls:
        assert findings[f"clock {url}"]["verdict"] == "ok"
        assert findings[f"consensus {url}"]["verdict"] == "ok"


def test_another_port_over_the_same_volumes_is_refused(stack: Stack) -> None:
    """Keys and genesis are never overwritten, and the sentence says what to do."""
    settings = stack.env
    stack.env = {**settings, "EDGORA_NODE0_PORT": str(stack.ports[1])}
    try:
        done = stack.composed("run", "--rm", "--no-deps", "--no-TTY", "genesis")
    finally:
        stack.env = settings
    assert done.returncode == 2
    assert b"other URLs" in done.stderr
    kept = json.loads(stack.exec("node0", "cat", "/node/endpoint.json"))
    assert kept["public_url"] == stack.urls[0]


# ---- it tells nobody -------------------------------------------------------------------------------------------------

ECHO = wasmtime.wat2wasm("""
(module
  (memory (export "memory") 1)
  (func (export "alloc") (param i32) (result i32) (i32.const 16))
  (func (export "run") (param $at i32) (param $len i32) (result i64)
    (i64.or (i64.shl (i64.extend_i32_u (local.get $at)) (i64.const 32)) (i64.extend_i32_u (local.get $len)))))
""")
"""Its result is its input."""


async def test_what_a_task_is_about_is_found_nowhere(stack: Stack) -> None:
    marker = b"marker-" + secrets.token_hex(12).encode()
    order = order_for_module(bytes(ECHO), 40 * marker, {}, fuel_limit=1_000_000, output_octets=65_536, memory_pages=4)
    order = replace(order, patience_ms=PATIENCE_MS)
    async with stack.client() as client:
        ticket = await client.submit(order)
        delivery = await client.deliver(ticket)
        assert 40 * marker in delivery.output
        assert (await client.finish(ticket.task)).state == "SETTLED"
    control = b"marker-" + secrets.token_hex(12).encode()

    # The search finds what is there: beside the platform's volumes stands one with the control in every disguise.
    scratch = f"{stack.project}_control"
    control_volume = docker_client().volumes.create(scratch)
    try:
        forms = [form.decode() for form in disguises(control)]
        program = (
            "import sys; [open(f'/v/{i}', 'wb').write(bytes(5000) + w.encode()) for i, w in enumerate(sys.argv[1:])]"
        )
        run_container("edgora-node", "-c", program, *forms, entrypoint="python", user="0", volumes=[f"{scratch}:/v"])
        volumes = [scratch, *(f"{stack.project}_{volume}" for volume in VOLUMES)]
        assert sorted(volumes_tell(volumes, control)) == [f"/v/{scratch}/{i}" for i in range(len(forms))]
        assert volumes_tell(volumes, marker) == []
    finally:
        control_volume.remove()
    assert not told(stack.logs(), marker)

    # Redis keeps nothing on disk; what is in its streams now is all there is.
    every_entry = """
        redis-cli XADD edgora:control '*' d "$0"
        for key in $(redis-cli --scan); do echo "type=$(redis-cli TYPE $key)"; redis-cli XRANGE $key - +; done
        redis-cli DEL edgora:control"""
    dump = stack.exec("redis", "sh", "-c", every_entry, control.decode())
    assert told(dump, control)
    assert not told(dump, marker)
    assert set(re.findall(rb"^type=(\w+)$", dump, re.MULTILINE)) == {b"stream"}


def test_an_image_has_the_scenario_that_a_trial_on_kubernetes_names(stack: Stack) -> None:
    program = "from pathlib import Path; from edgora.deploy.scenario import load; print(load(Path('compose')))"
    without_faults = load(Path("compose"), ["faults.allowed=false"])  # a cluster's board may have visitors
    assert run_container("edgora-node", "-c", program, entrypoint="python").strip() == str(without_faults)
