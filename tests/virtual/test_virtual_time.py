"""Blocking clients on the platform in virtual time."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from typer.testing import CliRunner

from edgora import Program, ResultCode
from edgora.cli import app
from edgora.kernels.images import photo
from support.platforms.embedded import binary, spin

ENDLESS = '(module (memory (export "memory") 1) (func (export "_start") (loop $again (br $again))))'


def test_a_task_is_audited_and_paid(platform):
    with platform.client() as edge:
        answer = edge.compute(spin(verify=True))
        assert (len(answer.confirmed_by), edge.finish(answer.task).state) == (1, "SETTLED")


def test_no_time_passes_while_a_thread_computes(platform):
    before_s = platform.loop.time()
    with ThreadPoolExecutor() as threads:
        threads.submit(platform.sleep, 5)
        end_s = time.thread_time() + 0.3
        while time.thread_time() < end_s:
            assert platform.loop.time() == before_s
    assert platform.loop.time() == pytest.approx(before_s + 5)


@pytest.mark.slow
def test_time_passes_during_a_long_run(platform):
    with platform.client() as edge, ThreadPoolExecutor() as threads:
        endless = threads.submit(edge.run, Program(binary(ENDLESS), fuel_limit=10**12))
        (task,) = platform.until(lambda: platform.get("/v1/tasks?state=ASSIGNED").json()["items"])
        platform.until(lambda: platform.get(f"/v1/tasks/{task['id']}/progress").json()["fuel"])
        edge.cancel(bytes.fromhex(task["id"][2:]))
        assert endless.result().code is ResultCode.CANCELLED


def test_the_command_line_and_the_gateway_reach_it(platform, tmp_path):
    (tmp_path / "in.png").write_bytes(photo())
    words = ["submit", str(tmp_path / "in.png"), "--kernel", "sobel", "--out", str(tmp_path / "out.png"), "--yes"]
    done = CliRunner().invoke(app, words, env={"EDGORA_HOME": str(tmp_path), "EDGORA_NODE": " ".join(platform.urls)})
    assert done.exit_code == 0, done.output
    with platform.gateway() as http:
        assert http.post("/v1/run/sobel", content=photo()).content == (tmp_path / "out.png").read_bytes()
