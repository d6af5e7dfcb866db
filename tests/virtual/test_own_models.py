"""Models on a platform, natively and in the sandbox: classes, wrong scores, lazy auditors, and who has a model."""

import hashlib
import math
import threading
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from unittest import mock

import numpy as np
import pytest

from edgora.compute.runtimes.own_models.folder import ModelFolder
from edgora.compute.runtimes.own_models.installer import install
from edgora.deploy.scenario import load
from edgora.lab.platform_sim.platform import ADVERT
from edgora.node.host.settings import NodeSettings
from edgora.node.host.supply import Supply
from edgora.node.lies import FalsifyingRunner
from edgora.ports.faults import Lie
from edgora.wire.encoding.codec import from_u96
from edgora.wire.market.events import AuditFiled, TaskOpened, TermsFiled, Verdict
from edgora.wire.tasks.classes import is_class
from support.runtimes.onnx_runtime import INSTALL_S, onnx_offered
from support.samples import small_models
from virtual import Virtual

pytestmark = [pytest.mark.tools("the runtime onnx"), pytest.mark.timeout(INSTALL_S)]
BOTH = pytest.mark.parametrize("runtime", ["native", "sandbox"])
MODEL = small_models.dense()


class Platform(Virtual):
    """It audits every task."""

    def __init__(self, path):
        self.path, self.models = path, ModelFolder(path.parent / "own_models")
        install(path, "dense", self.models)
        params = load(None, ["market.audit_bps=10000"]).market_params()
        super().__init__(params=params, settings={"own_models_dir": path.parent / "own_models"})

    @property
    def events(self):
        return self.simulated.events(object)

    def event(self, kind, offer_id):
        return self.until(lambda: next((e for e in self.simulated.events(kind) if e.offer_id == offer_id), None))

    def classes(self):
        """Those that count, as every node knows."""
        listed = [{r["name"] for r in self.get("/v1/info", i).json()["runtimes"] if r["model"]} for i in range(4)]
        return set.intersection(*listed)

    def terms(self):
        return [server["advert"]["terms"] for server in self.get("/v1/servers").json()["items"]]

    @contextmanager
    def runs(self, *turns):
        """The servers that run the next task each take a turn, which gets their runner's `run` and the job."""
        takers = []

        async def take(index, run, job):
            takers.append(index)
            turn = len(takers) - 1
            return await (turns[turn](run, job) if turn < len(turns) else run(job))

        with ExitStack() as undo:
            for index, runner in enumerate(self.runners):
                undo.enter_context(mock.patch.object(runner, "run", partial(take, index, runner.run)))
            yield takers


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    path = small_models.save(MODEL, tmp_path_factory.mktemp("models") / "dense.onnx", external=True)
    with onnx_offered(), Platform(path) as running:
        running.until(lambda: all(any(map(is_class, terms["runtimes"])) for terms in running.terms()))
        running.until(running.classes)
        yield running


@pytest.fixture(scope="module")
def edge(platform):
    with platform.client(platform.funded(10**17), verify=False) as client:
        client.session.unchecked.is_kept = False  # several tests share it, and some have servers lie
        yield client


def ask(platform, edge, runtime, seed):
    """Return the task's id, and whether its scores are right."""
    given = small_models.sample(MODEL, seed)
    answer = edge.model(platform.path, runtime=runtime).run(given)
    assert answer.runtime == (runtime or "native")
    return answer.result.ticket.task, np.allclose(answer["y"], small_models.reference(MODEL, given)["y"], atol=1e-4)


def fined_wei(verdict, server):
    return sum(from_u96(part.wei) for part in verdict.penalties if part.server == server)


def test_an_installed_model_runs_natively_for_its_tariff_and_auditors_agree(platform, edge):
    task, is_right = ask(platform, edge, None, seed=0)
    verdict = platform.event(Verdict, task)
    assert is_right
    assert (verdict.upheld, verdict.against, verdict.penalties) == (True, (), ())
    (model,) = [runtime["model"] for runtime in platform.get("/v1/info").json()["runtimes"] if runtime["model"]]
    assert verdict.fuel_used == sum(math.ceil(t["factor"] * 2 ** len(t["axes"]) / t["divisor"]) for t in model["fuel"])
    assert not platform.get(f"/v1/tasks/0x{task.hex()}").json()["offer"]["long"]["files"]


def test_servers_sell_the_memory_that_the_weights_leave(platform):
    for index in range(4):
        settings = NodeSettings(data_dir=platform.simulated.folder, index=index, advert=ADVERT)
        assert platform.terms()[index]["memory_mib"] < Supply(settings).memory_bytes // 2**20 - 16


def test_a_strangers_model_runs_in_the_sandbox_and_servers_then_list_its_file(platform, edge, tmp_path):
    stranger = small_models.dense(seed=5)
    answer = edge.model(small_models.save(stranger, tmp_path / "dense.onnx")).run(small_models.sample(stranger))
    assert answer.runtime == "sandbox"
    verdict, (file,) = platform.event(Verdict, answer.result.ticket.task), answer.result.ticket.offer.files
    platform.until(lambda: all(f"0x{file.id.hex()}" in platform.terms()[i]["model_files"] for i in verdict.agreeing))


def test_a_model_is_offered_and_withdrawn_without_a_restart(platform, tmp_path):
    folder, before = platform.models, platform.classes()
    card, mark = install(small_models.save(small_models.tokens(), tmp_path / "tokens.onnx"), "tokens", folder)
    platform.until(lambda: platform.classes() == before | {card.model_class(mark).runtime})
    folder.discard(card.digest)
    platform.until(lambda: platform.classes() == before)


def test_a_server_stays_in_its_class_over_a_restart(platform):
    (runtime,), since = platform.classes(), len(platform.events)
    platform.run(platform.simulated.reboot(1, 1))
    platform.until(lambda: platform.get("/v1/status", 1).json()["duties"]["adverts"].startswith("live until"))
    assert "which counts" in platform.get("/v1/status", 1).json()["duties"]["models"]
    assert all(event.terms.engine(runtime) for event in platform.events[since:] if isinstance(event, TermsFiled))


@BOTH
def test_a_lazy_auditor_is_fined_and_gains_nothing(platform, edge, runtime):
    """It knows the output and the fuel, as one that opens the executor's result does. It lacks only the run."""
    executed, filed = [], len(platform.events)

    async def execute(run, job):
        executed.append(await run(job))
        return executed[0]

    async def copy(_run, _job):
        return replace(executed[0], trace=hashlib.sha256(executed[0].output).digest())

    async def audit_after_the_copy(run, job):
        await platform.simulated.until(lambda: any(isinstance(e, AuditFiled) for e in platform.events[filed:]))
        return await run(job)

    with platform.runs(execute, copy, audit_after_the_copy) as takers:
        task, is_right = ask(platform, edge, runtime, seed=1)
        verdict = platform.event(Verdict, task)
    lazy = takers[1]
    assert is_right
    assert (verdict.upheld, verdict.against) == (True, (lazy,))
    assert fined_wei(verdict, lazy) > 0
    assert lazy not in {part.to for part in verdict.penalties}


@BOTH
def test_a_server_that_returns_wrong_scores_is_fined(platform, edge, runtime):
    async def lie(run, job):
        return await FalsifyingRunner(mock.Mock(run=run), lambda: Lie.FALSE_RESULT).run(job)

    answered = threading.Event()

    async def audit_afterwards(run, job):  # a client that hears the verdict first has the work repeated
        await platform.simulated.until(answered.is_set)
        return await run(job)

    with platform.runs(lie, *[audit_afterwards] * 3) as takers:
        try:
            task, is_right = ask(platform, edge, runtime, seed=2)
        finally:
            answered.set()
        verdict = platform.event(Verdict, task)
    liar = takers[0]
    assert not is_right
    assert (verdict.upheld, verdict.against) == (False, (liar,))
    offer = platform.event(TaskOpened, task).offer
    assert fined_wei(verdict, liar) > 2 * offer.cost(offer.fuel_limit)
    assert {part.to for part in verdict.penalties} == {None, *verdict.agreeing}
    platform.until(lambda: platform.get(f"/v1/tasks/0x{task.hex()}").json()["state"] == "REFUNDED")
