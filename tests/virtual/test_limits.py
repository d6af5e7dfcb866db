"""Every way to run something is given the same limits and faults, and comes to the same end."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import numpy as np
import pytest
from typer.main import get_group
from typer.testing import CliRunner

from edgora import Client, EdgoraError, Program, ResultCode
from edgora.cli import app
from edgora.client.keys.trust import offer_of
from edgora.client.tools import LIMITS
from edgora.compute.limits import RunResult
from edgora.wire import rest
from edgora.wire.market.events import TaskOpened
from edgora.wire.market.transactions import OfferFlag
from support.platforms.embedded import spin
from support.plugins.sizes import sized
from support.runtimes.onnx_runtime import onnx_offered
from support.runtimes.python_runtime import INSTALL_S, python_offered
from support.samples import small_models
from virtual import Virtual
from virtual.test_programs import command, longer_than_a_first_attempt

pytestmark = pytest.mark.timeout(INSTALL_S)

Limits = dict[str, Any]
ROW = {"x": np.ones((1, 8), np.float32)}
ALL = {"seconds": 20, "memory": "256MiB", "max_cost": "0.001 ether", "max_price": 50, "verify": True, "deadline": 400}
ALL |= {"price": 40, "runtime": "sandbox", "servers": "members"}


@pytest.fixture(scope="module")
def shared() -> Iterator[Virtual]:
    with python_offered(), onnx_offered(), pytest.MonkeyPatch.context() as patch:
        patch.setenv("EDGORA_RUNTIMES", "python,onnx")
        with Virtual() as running:
            yield running


@pytest.fixture
def platform(shared: Virtual, request: pytest.FixtureRequest) -> Iterator[Virtual]:
    """A lost task lowers its server's credit, so such a case has a platform of its own."""
    loses = "case" in request.fixturenames and request.getfixturevalue("case").lost_tasks
    with Virtual() if loses else nullcontext(shared) as running:
        yield running


class User(NamedTuple):
    platform: Virtual
    edge: Client
    home: Path

    def tasks(self) -> list[rest.Task]:
        """By the node that has seen most."""
        path = f"/v1/tasks?ue=0x{self.edge.wallet.address.hex()}"
        seen = max((self.platform.get(path, node).json()["items"] for node in range(4)), key=len)
        return msgspec.convert(seen, list[rest.Task])


@pytest.fixture
def user(platform: Virtual, tmp_path: Path) -> Iterator[User]:
    (tmp_path / "say.wasm").write_bytes(command("(call $say)"))
    small_models.save(small_models.dense(), tmp_path / "dense.onnx")
    (wallet := platform.wallet()).save(tmp_path / "ue.key")
    with platform.client(wallet) as edge:
        yield User(platform, edge, tmp_path)


def call(user: User, limits: Limits) -> None:
    assert user.edge.limited(**limits).call(lambda deadline: deadline, 7) == 7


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


def call_with_keywords(user: User, limits: Limits) -> None:
    assert user.edge.limited(runtime="native").call(abs, -7, **limits) == 7


def run_with_keywords(user: User, limits: Limits) -> None:
    assert user.edge.run(Program(user.home / "say.wasm"), **limits).ok


def program_map_with_keywords(user: User, limits: Limits) -> None:
    assert [result.ok for result in user.edge.map(Program(user.home / "say.wasm"), [b""], **limits)] == [True]


def path_map_with_keywords(user: User, limits: Limits) -> None:
    assert [result.ok for result in user.edge.map(user.home / "say.wasm", [b""], **limits)] == [True]


def kernel_with_keywords(user: User, limits: Limits) -> None:
    assert user.edge.run("spin", options={"rounds": 1_000}, **limits).ok


def model_with_keywords(user: User, limits: Limits) -> None:
    assert user.edge.model(user.home / "dense.onnx").run(ROW, **limits)["y"].shape == (1, 4)


def model_map_with_keywords(user: User, limits: Limits) -> None:
    assert len(list(user.edge.model(user.home / "dense.onnx").map([ROW], **limits))) == 1


def executor_with_keywords(user: User, limits: Limits) -> None:
    with user.edge.executor(**limits) as pool:
        assert pool.submit(abs, -7).result() == 7


def kernel_over_http(user: User, limits: Limits) -> None:
    with user.platform.gateway(user.edge.wallet, is_play=True, limit=10**17) as http:
        assert http.post("/v1/run/spin", params=limits | {"rounds": 1_000}).status_code == 200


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
    with user.platform.gateway(user.edge.wallet, is_play=True, limit=10**17, offered=offered) as http:
        answer = http.post("/v1/run/say", params=limits)
    if answer.is_error:
        raise EdgoraError(answer.text, field=answer.json()["field"])
    assert answer.content == b"answer\n"


class Case(NamedTuple):
    limits: Limits
    lost_tasks: int = 0
    blamed: str | None = None
    """The field of the error, if there is one."""
    tasks: int = 1


CASES = {
    "all limits": Case(ALL, tasks=1),
    "too little money": Case({"max_cost": "0 wei"}, blamed="max_cost", tasks=0),
    "too low a price": Case({"max_price": "0.001"}, blamed="price", tasks=0),
    "too near a deadline": Case({"deadline": 0.002}, blamed="deadline", tasks=0),
    "a lost task": Case({"max_cost": ALL["max_cost"]}, lost_tasks=1, tasks=2),
    "a lost task with a deadline": Case({"deadline": 400}, lost_tasks=1, blamed="task", tasks=1),
}


WAYS = [call, mapped, mapped_with_keywords, run, kernel, model, executor, command_line, over_http]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("case", "way"),
    [  # Each way gets all limits. The other cases take turns.
        pytest.param(case, way, id=f"{name}-{way.__name__}")
        for number, (name, case) in enumerate(CASES.items())
        for way in (WAYS if case.limits is ALL else sized(WAYS[number % 3 :: 3], WAYS))
    ],
)
def test_the_same_limits_and_faults_have_the_same_outcome(user: User, monkeypatch, case: Case, way) -> None:
    async def losing(real, job) -> RunResult:
        is_lost = len(user.platform.simulated.events(TaskOpened)) <= case.lost_tasks
        return RunResult(ResultCode.WALL) if is_lost else await real(job)

    for runner in user.platform.runners if case.lost_tasks else ():
        monkeypatch.setattr(runner, "run", partial(losing, runner.run))
    if case.blamed is None:
        way(user, case.limits)
    else:
        with pytest.raises(EdgoraError) as raised:
            way(user, case.limits)
        assert raised.value.field == case.blamed, raised.value
    tasks = user.tasks()
    assert len(tasks) == case.tasks
    if case.blamed is not None:
        assert not any(int(task.amount) for task in tasks)
    if case.limits is ALL:
        check_all_limits(tasks)


@pytest.mark.slow
@pytest.mark.parametrize(
    "way",
    [
        call_with_keywords,
        run_with_keywords,
        program_map_with_keywords,
        path_map_with_keywords,
        kernel_with_keywords,
        model_with_keywords,
        model_map_with_keywords,
        executor_with_keywords,
        kernel_over_http,
    ],
)
def test_an_operation_takes_every_limit_itself(user: User, way) -> None:
    assert set(ALL) == set(LIMITS)
    way(user, ALL)
    check_all_limits(user.tasks())


@pytest.mark.slow
@pytest.mark.parametrize("way", [kernel_with_keywords, model_with_keywords, executor_with_keywords, kernel_over_http])
def test_the_limit_to_members_holds_without_verify(user: User, way) -> None:
    way(user, {"servers": "members"})
    assert {bool(task.offer.flags & OfferFlag.MEMBERS) for task in user.tasks()} == {True}


@pytest.mark.slow
def test_calls_for_members_share_no_task_with_others(shared: Virtual) -> None:
    async def use():
        async with shared.async_client() as edge:
            runs = [edge.run(Program(b"pass", runtime="python"), share=True, servers=limit) for limit in limits]
            return [result.ticket.offer.flags for result in await asyncio.gather(*runs)]

    limits = [None, "members"] * 4
    flags = shared.run(use())
    assert [bool(each & OfferFlag.MEMBERS) for each in flags] == [bool(limit) for limit in limits]
    assert any(each & OfferFlag.SHARED for each in flags)


@pytest.mark.parametrize("verb", ["submit", "quote", "map", "classify", "detect", "embed", "chat", "transcribe"])
def test_a_command_has_every_limit(verb: str) -> None:
    options = {name for parameter in get_group(app).commands[verb].params for name in parameter.opts}
    assert options >= {f"--{name.replace('_', '-')}" for name in LIMITS}


def check_all_limits(tasks: list[rest.Task]) -> None:
    assert tasks
    for task in tasks:
        offer = offer_of(task.offer)
        assert offer.flags & OfferFlag.VERIFY
        assert 0 < offer.run_ms <= 20_000
        assert offer.flags & OfferFlag.MEMBERS
        assert offer.memory_pages <= 4_096
        assert offer.max_cost <= 10**15
        assert offer.price == 40
        assert 390_000 < offer.deadline_ms - task.opened_ms <= 400_000


def long_call(user: User, limits: Limits) -> None:
    assert user.edge.limited(**limits).call(lambda: max(range(4_000_000))) == 3_999_999


def long_map(user: User, limits: Limits) -> None:
    assert list(user.edge.limited(**limits).map(lambda end: max(range(end)), [6_000_000])) == [5_999_999]


@pytest.mark.slow
@pytest.mark.parametrize("way", [long_call, long_map, run, command_line, over_http])
def test_work_that_needs_a_second_attempt_gets_one_within_its_deadline(user: User, way) -> None:
    (user.home / "say.wasm").write_bytes(longer_than_a_first_attempt(user.edge).module)
    way(user, {"deadline": 30})
    assert [task.offer.deadline_ms - task.opened_ms <= 30_000 for task in user.tasks()] == [True] * 2


@pytest.mark.slow
def test_operations_go_through_the_methods_of_a_subclass(user: User) -> None:
    called = []

    def overridden(name: str) -> Any:
        return lambda *args, **options: called.append(name) or getattr(Client, name)(*args, **options)

    own = type("Own", (Client,), {name: overridden(name) for name in ("submit", "deliver", "run", "map")})
    with own(user.platform.urls, user.edge.wallet) as edge:
        edge.compute(spin())
        edge.call(abs, -7)
        (dense := edge.model(user.home / "dense.onnx")).run(ROW)
        dense.map([ROW])
    assert called == ["submit", "deliver", "run", "run", "map"]
