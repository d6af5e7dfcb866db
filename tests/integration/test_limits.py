"""Every way to run something is given the same limits and faults, and comes to the same end.

The command line, the gateway and the executor have sockets and threads, so this platform runs in real time.
"""

import asyncio
import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import numpy as np
import pytest
from typer.testing import CliRunner

import small_models
from edgora import Client, EdgoraError, Program, ResultCode, Wallet
from edgora.cli import app
from edgora.client.keys.trust import offer_of
from edgora.compute.limits import RunResult
from edgora.wire import rest
from edgora.wire.market.terms import DEFAULT_CREDIT
from edgora.wire.market.transactions import OfferFlag
from embedded import Embedded
from gateways import gateway
from integration.test_programs import command
from onnx_runtime import onnx_offered
from python_runtime import INSTALL_S, python_offered

pytestmark = [pytest.mark.slow, pytest.mark.timeout(INSTALL_S)]

Limits = dict[str, Any]
ROW = {"x": np.ones((1, 8), np.float32)}
ALL = {"seconds": 20, "memory": "256MiB", "max_cost": "0.001 ether", "max_price": 50, "verify": True, "deadline": 400}


@pytest.fixture(scope="module")
def platform() -> Iterator[Embedded]:
    with python_offered(), onnx_offered(), pytest.MonkeyPatch.context() as patch:
        patch.setenv("EDGORA_RUNTIMES", "python,onnx")
        # A lost task must leave no trace for the next case: no lower credit, and no ban because a busy host fetched slowly.
        forgiving = f"market.probe={DEFAULT_CREDIT}", "market.slack_ms=60000"
        with Embedded("market.margin_ms=240000", *forgiving, paced=False) as running:
            yield running


class User(NamedTuple):
    platform: Embedded
    edge: Client
    home: Path

    def tasks(self) -> list[rest.Task]:
        """By the node that has seen most."""
        path = f"/v1/tasks?ue=0x{self.edge.wallet.address.hex()}"
        seen = max((self.platform.get(path, node).json()["items"] for node in range(4)), key=len)
        return msgspec.convert(seen, list[rest.Task])


@pytest.fixture
def user(platform: Embedded, tmp_path: Path) -> Iterator[User]:
    (tmp_path / "say.wasm").write_bytes(command("(call $say)"))
    small_models.save(small_models.dense(), tmp_path / "dense.onnx")
    with platform.client(Wallet.open(tmp_path / "ue.key")[0]) as edge:
        yield User(platform, edge, tmp_path)


def call(user: User, limits: Limits) -> None:
    assert user.edge.limited(**limits).call(lambda deadline: deadline, deadline=7) == 7


def mapped(user: User, limits: Limits) -> None:
    assert list(user.edge.limited(**limits).map(abs, [-7])) == [7]


def mapped_with_keywords(user: User, limits: Limits) -> None:
    assert list(user.edge.map(abs, [-7], **limits)) == [7]


def run(user: User, limits: Limits) -> None:
    assert user.edge.limited(**limits).run(Program(user.home / "say.wasm")).stdout == b"answer\n"


def kernel(user: User, limits: Limits) -> None:
    assert user.edge.limited(**limits).run("spin", options={"rounds": 1_000}).ok


def model(user: User, limits: Limits) -> None:
    assert user.edge.limited(**limits).model(user.home / "dense.onnx").run(ROW)["y"].shape == (1, 4)


def executor(user: User, limits: Limits) -> None:
    with user.edge.limited(**limits).executor() as pool:
        assert pool.submit(abs, -7).result() == 7


def command_line(user: User, limits: Limits) -> None:
    words = ["submit", "--module", str(user.home / "say.wasm"), "--out", str(user.home / "out"), "--yes", "--json"]
    words += [f"--{name.replace('_', '-')}" + ("" if value is True else f"={value}") for name, value in limits.items()]
    environment = {"EDGORA_HOME": str(user.home), "EDGORA_NODE": " ".join(user.platform.urls)}
    done = CliRunner().invoke(app, words, env=environment, catch_exceptions=False)
    if done.exit_code:
        raise EdgoraError(done.output, field=json.loads(done.stdout)["error"]["field"])
    assert (user.home / "out").read_bytes() == b"answer\n"


def over_http(user: User, limits: Limits) -> None:
    offered = {"say": user.home / "say.wasm"}
    with gateway(user.platform.urls, user.edge.wallet, is_play=True, limit=10**17, offered=offered) as http:
        answer = http.post("/v1/run/say", params=limits)
    if answer.is_error:
        raise EdgoraError(answer.text, field=answer.json()["field"])
    assert answer.content == b"answer\n"


class Case(NamedTuple):
    limits: Limits
    lost_tasks: int = 0
    blamed: str | None = None
    """The field of the error, if there is one."""
    tasks: int | None = None
    """None where a busy machine may add one: a slow task is started elsewhere too."""


CASES = {
    "all limits": Case(ALL, tasks=1),
    "too little money": Case({"max_cost": "0 wei"}, blamed="max_cost", tasks=0),
    "too low a price": Case({"max_price": "0.001"}, blamed="price", tasks=0),
    "too near a deadline": Case({"deadline": 0.002}, blamed="deadline", tasks=0),
    "a lost task": Case({"max_cost": ALL["max_cost"]}, lost_tasks=1),
    "a lost task with a deadline": Case({"deadline": 400}, lost_tasks=1, blamed="task", tasks=1),
}


@pytest.mark.parametrize(
    "way", [call, mapped, mapped_with_keywords, run, kernel, model, executor, command_line, over_http]
)
@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_the_same_limits_and_faults_have_the_same_outcome(user: User, monkeypatch, case: Case, way) -> None:
    async def losing(real, job) -> RunResult:
        is_lost = case.lost_tasks and len(await asyncio.to_thread(user.tasks)) <= case.lost_tasks
        return RunResult(ResultCode.WALL) if is_lost else await real(job)

    for node in user.platform.cluster.nodes:
        runner = node.api._ports.runner
        monkeypatch.setattr(runner, "run", partial(losing, runner.run))
    if case.blamed is None:
        way(user, case.limits)
    else:
        with pytest.raises(EdgoraError) as raised:
            way(user, case.limits)
        assert raised.value.field == case.blamed, raised.value
    tasks = user.tasks()
    assert len(tasks) > case.lost_tasks if case.tasks is None else len(tasks) == case.tasks
    if case.blamed is not None:
        assert not any(int(task.amount) for task in tasks)
    for task in tasks if case.limits is ALL else ():
        offer = offer_of(task.offer)
        assert offer.flags & OfferFlag.VERIFY
        assert 0 < offer.run_ms <= 20_000
        assert offer.memory_pages <= 4_096
        assert offer.max_cost <= 10**15
        assert offer.price <= 50
        assert 200_000 < offer.deadline_ms - task.opened_ms < 600_000  # without the limit, it is 900 s here
        user.edge.finish(bytes.fromhex(task.id[2:]))  # so that no run of its audit meets the next test's fault
