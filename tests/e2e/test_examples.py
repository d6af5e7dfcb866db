"""The whole programs in `examples` run as their README says, print what it shows, and draw their pictures."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from PIL import Image

from e2e.local_platform import EDGORA
from support.runtimes.python_runtime import FOLDER
from support.runtimes.science import MARKS

pytestmark = MARKS
EXAMPLES = Path(__file__).parents[2] / "examples"


@pytest.fixture
def demo():
    """`edgora demo --serve` on free ports. Yields the variables that lead a program to it."""
    env = os.environ | {"EDGORA_RUNTIMES_DIR": str(FOLDER)}
    del env["EDGORA_RUNTIMES"]
    command = [*EDGORA, "demo", "--serve", "--rate", "6", "--set", "fleet.ues=2"]
    command += [f"--set=ports.{name}=0" for name in ("api", "board", "gateway")]
    with subprocess.Popen(command, env=env, stderr=subprocess.PIPE, text=True) as process:
        try:
            said = ""
            while not (board := re.search(r"^board: (http://\S+);", said, re.MULTILINE)):
                line = process.stderr.readline()
                assert line, said
                said += line
            yield {"BOARD": board[1], "EDGORA_NODE": re.search(r"^node 0: (http://\S+)", said, re.MULTILINE)[1]}
        finally:
            process.send_signal(signal.SIGINT)
            try:
                process.communicate(timeout=200)
            finally:
                process.kill()


def run(program, folder, *arguments, **variables):
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    env = os.environ | variables | {"PATH": path, "EDGORA_HOME": str(folder / "home")}
    printed = subprocess.check_output([sys.executable, EXAMPLES / program, *arguments], cwd=folder, env=env, text=True)
    with Image.open(folder / f"{Path(program).stem}.png") as picture:
        picture.verify()
    return printed


def shown(program):
    return re.search(rf"{program}\n```\n```text\n(.*?)```", (EXAMPLES / "README.md").read_text(), re.DOTALL)[1]


@pytest.mark.needs("minutes for three long examples")
def test_a_camera_commutes_a_search_finds_the_best_candidate_and_a_video_outlives_its_server(demo, tmp_path):
    assert re.search(
        r"^Wi-Fi: \d+ of [1-9]\d* frames ran on the server", run("video/commute.py", tmp_path, "10", **demo)
    )
    searched, tracked = (run(program, tmp_path, **demo) for program in ("grid_search/tune.py", "video/track.py"))
    assert searched == shown("tune.py")
    killed = re.match(r"killed server (\d) before frame 30\n", tracked)[1]
    answers = re.findall(r"server (\d) answered (\d+) frames, .* x = (\d+)", tracked)
    assert sum(int(frames) for _, frames, _ in answers) == 60
    [last] = [server for server, _, x in answers if x == "138"]
    assert last != killed


def test_a_device_policy_is_compared_with_its_baselines(tmp_path):
    assert run("device_policy/split.py", tmp_path) == shown("split.py")


def test_a_network_learns_to_decide_for_all_phones(tmp_path):
    pytest.importorskip("torch", reason="make test-slow installs torch")
    printed, expected = (
        {name: float(cost) for name, cost in re.findall(r"(.*): a task costs (.*)", text)}
        for text in (run("device_policy/joint.py", tmp_path), shown("joint.py"))
    )
    assert printed == pytest.approx(expected, abs=0.015), "torch rounds differently on other processors"
