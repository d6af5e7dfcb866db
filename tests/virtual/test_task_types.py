"""A task type is one folder: simulated devices send a user's own, and a new bundled one needs no entry in any list."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from edgora import kernels
from edgora.allocator.experiment.pieces import input_digest
from edgora.deploy.load import Load
from edgora.deploy.scenario import load
from edgora.lab.experiments.sweep import ScenarioWork
from edgora.lab.policy_sim import run_virtual
from edgora.ue.fleet import run_fleet
from edgora.ue.workload import draw_task
from edgora.wire.errors import EdgoraError
from edgora.wire.tasks.inputs import TaskInput
from support.platforms.embedded import binary
from virtual import Virtual

ROOT = Path(__file__).parents[2]
SHOUT = ROOT / "tests/unit/compute/programs/shout.c.wasm"
SMALL = ("fleet.tasks=4", "fleet.ues=1", "plan.cancelled=0", "plan.expired=0")


def copy_kernel(source, folder, **changes):
    folder.mkdir(parents=True)
    shutil.copy(kernels.FOLDER / source / f"{source}.wat", folder / f"{folder.name}.wat")
    manifest = json.loads((kernels.FOLDER / source / f"{source}.json").read_text())
    (folder / f"{folder.name}.json").write_text(json.dumps(manifest | {"name": folder.name, "digest": ""} | changes))
    return folder


@pytest.fixture
def scenario(tmp_path):
    """The file of docs/city.md, with a kernel of the user's own as well."""
    (tmp_path / "tasks/count/inputs").mkdir(parents=True)
    (tmp_path / "hello.wasm").write_bytes(binary('(module (memory (export "memory") 1) (func (export "_start")))'))
    shutil.copy(SHOUT, tmp_path / "tasks/count/count.wasm")
    for word in ("one", "two"):
        (tmp_path / "tasks/count/inputs" / word).write_text(word)
    copy_kernel("spin", tmp_path / "Twirl", example=[["rounds", 1000]])
    table = re.search(r"\[fleet.kernels\][^`]*", (ROOT / "docs/city.md").read_text())[0]
    (tmp_path / "own.toml").write_text(f"{table}Twirl = 1\n")
    return tmp_path / "own.toml"


@pytest.mark.slow
def test_devices_send_them_to_servers_and_check_the_results(scenario):
    tasks = Load(load(scenario, SMALL))
    with Virtual() as platform:
        urls = dict(enumerate(platform.urls))
        run = platform.run(
            run_fleet(
                tasks.fleet, tasks.arrivals, 1, urls, dict.fromkeys(urls, (0.0, 0.0)), genesis_id=platform.genesis_id
            )
        )
    ended = {record.kernel: (record.state, record.code, record.verified) for record in run.records}
    assert ended == dict.fromkeys(("sobel", "hello", "count", "Twirl"), ("SETTLED", "OK", True))


@pytest.mark.slow
def test_a_study_sends_them_too_and_a_setting_changes_a_share(scenario):
    outcome = run_virtual(load(scenario, [*SMALL, "fleet.kernels.hello.wasm=0"]))
    assert {task.workload for task in outcome.tasks} == {"sobel", "count", "Twirl"}


def test_a_program_gets_its_inputs_and_an_edit_takes_effect(scenario):
    folder, work = scenario.parent / "tasks/count", ScenarioWork(str(scenario), "virtual")
    assert [draw_task("count", seed, path=folder).check(b"TWO") for seed in range(2)] == [False, True]
    before = input_digest(work.checked_inputs({}))
    (folder / "inputs/two").write_text("three")
    assert input_digest(work.checked_inputs({})) != before
    (folder / "args.txt").write_text("a 'b c'\n")
    assert TaskInput.unpack(draw_task("count", 1, path=folder).order.plaintext) == TaskInput(b"a\0b c", b"three")


@pytest.mark.parametrize(
    ("changes", "files", "why"),
    [
        ({"feilds": []}, {}, "feilds"),
        ({"name": "spin"}, {}, "has the name 'spin'"),
        ({"digest": "00"}, {}, "digest is ae7d86"),
        ({"example": [["turns", 1]]}, {}, "needs turns"),
        ({"fuel": {"base": 9}}, {}, "a trial run ended with OUT_OF_FUEL"),
        ({"file": "octets"}, {}, "takes a file"),
        ({"splittable": True}, {}, "is splittable"),
        ({}, {"twirl.wat": "(module"}, "not a module"),
        ({}, {"args.txt": "-v"}, "args.txt"),
        ({}, {"__init__.py": "def check(*_): return False"}, "rejects the module's output"),
        ({}, {"__init__.py": "1 / 0"}, "raised ZeroDivisionError"),
    ],
)
def test_a_faulty_folder_is_refused_before_a_platform_starts(tmp_path, changes, files, why):
    folder = copy_kernel("spin", tmp_path / "twirl", **changes)
    for name, text in files.items():
        (folder / name).write_text(text)
    with pytest.raises(EdgoraError, match=why) as refused:
        Load(load(None, {"fleet.kernels": {str(folder): 1}}))
    assert refused.value.field == "fleet.kernels"


@pytest.mark.parametrize(("key", "why"), [("sobl", "no kernel 'sobl'; there are blur"), ("my/spin.wasm", "same name")])
def test_an_unknown_or_ambiguous_name_is_refused(key, why):
    with pytest.raises(EdgoraError, match=why):
        Load(load(None, {"fleet.kernels": {key: 1}}))


IN_PYTHON = """
import sys, edgora
edgora.__path__.insert(0, sys.argv[1])
from edgora.compute.kernels import write
write()
from edgora.board.kernels import shipped_kernels
from edgora.kernels.bundled import from_kernel_output
from edgora.ue.workload import draw_task
assert {(k.name, k.file, k.suffix) for k in shipped_kernels()} > {("twirl", "nothing", ".json"), ("haze", "picture", ".png")}
assert draw_task("haze", 1).order.plaintext == draw_task("blur", 1).order.plaintext
print(from_kernel_output("twirl", bytes([7, 1, 0, 0, 1, 0, 0, 0]))[0].decode())
"""
IN_JAVASCRIPT = """
import { SHIPPED } from "./shipped.js";
import { decodeValue } from "./calls.js";
import { prepareOrders } from "./request.js";
SHIPPED.twirl = { ...JSON.parse(process.argv[1]), wasm: SHIPPED.spin.wasm };
prepareOrders({ kernel: "twirl", input: new Uint8Array(), args: { rounds: 1 } }).build(0);
console.log(JSON.stringify(decodeValue("twirl", Uint8Array.of(7, 1, 0, 0, 1, 0, 0, 0))));
"""


@pytest.mark.slow
def test_a_source_and_a_manifest_make_a_bundled_kernel(tmp_path):
    package = shutil.copytree(kernels.FOLDER, tmp_path / "kernels")
    fields = [{"name": "low", "type": "u32"}, {"name": "high", "type": "u32", "flag": True}]
    manifest = copy_kernel("spin", package / "twirl", fields=fields) / "twirl.json"
    copy_kernel("blur", package / "haze")
    for command in (
        [sys.executable, "-c", IN_PYTHON, tmp_path],
        ["node", "--input-type=module", "-e", IN_JAVASCRIPT, manifest.read_text()],
    ):
        printed = subprocess.check_output(command, cwd=ROOT / "clients/edgora/js/kernels", text=True)
        assert "".join(printed.split()) == '{"low":263,"high":true}'
