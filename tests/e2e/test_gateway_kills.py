"""A real `edgora gateway` is killed while its callers repeat their requests."""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from e2e.local_platform import EDGORA
from edgora.client import Program
from edgora.wire.tasks.shares import SHARE_FUEL
from edgora.wire.units import ceil_div
from support.platforms import web
from support.platforms.embedded import Embedded
from virtual.test_gateway import SHOUT, wait_until_ordered

WORDS = [first + second for first in "abcde" for second in "fghij"] * 2
"""Each takes the same fuel. Equal bodies under two keys are two jobs."""


def announcement(process):
    said = b""
    while not said.endswith(b"}\n"):
        said += next(process.stdout)
    return json.loads(said)


@contextmanager
def gateway(platform, home):
    """Yield an HTTP client, the address that pays, and what kills the gateway."""
    command = [*EDGORA, "gateway", "--play", "--json", "--listen=127.0.0.1:0", *(f"--node={u}" for u in platform.urls)]
    with subprocess.Popen(command, env=os.environ | {"EDGORA_HOME": str(home)}, stdout=subprocess.PIPE) as process:
        try:
            started = announcement(process)
            with web.client(base_url=started["gateway"]) as http:
                yield http, started["address"], process.kill
        finally:
            process.kill()


def ask(http, number, **headers):
    return http.post("/v1/run/shout.wasm", content=WORDS[number], headers={"Idempotency-Key": str(number), **headers})


@pytest.mark.timeout(300)
def test_fifty_keyed_requests_pay_once_although_the_gateway_is_killed_twice(tmp_path):
    with Embedded() as platform, platform.client() as edge:
        fuel_of_one = edge.run(Program(SHOUT, b"zz")).fuel_used
        for first_new in (0, 25):
            with gateway(platform, tmp_path) as (http, _, kill), ThreadPoolExecutor(20) as pool:
                if first_new == 0:
                    http.put("/v1/programs/shout.wasm", content=SHOUT.read_bytes()).raise_for_status()
                assert all(answer.is_success for answer in pool.map(partial(ask, http), range(first_new + 5)))
                with platform.runs_held():  # so that the kill leaves tasks, which are paid while no gateway is there
                    for number in range(first_new + 5, first_new + 24):
                        pool.submit(ask, http, number)
                    wait_until_ordered(http, ask(http, first_new + 24, Prefer="respond-async").json())
                    kill()
        with gateway(platform, tmp_path) as (http, address, _), ThreadPoolExecutor(12) as pool:
            assert [answer.text for answer in pool.map(partial(ask, http), range(50))] == [w.upper() for w in WORDS]
            assert len(jobs := http.get("/v1/jobs").json()) == 50
            assert any("restarted" in http.get(job["events"]).text for job in jobs)
        listed = [platform.get(f"/v1/tasks?ue={address}&limit=200", node).json()["items"] for node in range(4)]
        results = [edge.finish(bytes.fromhex(task["id"][2:])).result for task in max(listed, key=len)]
    paid_runs = sum(ceil_div(one.fuel_used, fuel_of_one + SHARE_FUEL) for one in results if one and one.code == "OK")
    assert paid_runs == 50


def test_a_gateway_with_its_owners_key_serves_only_who_can_read_its_token(tmp_path):
    environment = {name: value for name, value in os.environ.items() if name != "EDGORA_GATEWAY_TOKEN"}
    tokens = set()
    with Embedded() as platform:
        command = [*EDGORA, "gateway", "--json", "--listen=127.0.0.1:0", f"--node={platform.urls[0]}"]
        for _ in range(2):
            with subprocess.Popen(
                command, env=environment | {"EDGORA_HOME": str(tmp_path)}, stdout=subprocess.PIPE
            ) as process:
                try:
                    started = announcement(process)
                    path = Path(started["token_file"])
                    tokens.add(token := path.read_text())
                    assert path.stat().st_mode & 0o077 == 0
                    with web.client(base_url=started["gateway"]) as http:
                        assert http.get("/v1/jobs").status_code == 401
                        assert http.get("/v1/jobs", headers={"Authorization": f"Bearer {token}"}).json() == []
                finally:
                    process.kill()
    assert len(tokens) == 1
