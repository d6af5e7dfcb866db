"""Every block of code in the pages for users runs on `edgora up` as it comes; only the ports are this test's.

A block that needs more has a comment before it, which names the file that runs it.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from unittest import mock

import pytest

from e2e.local_platform import platform
from edgora import Journal
from edgora.kernels.images import photo
from integration.test_js_tasks import install_package
from integration.test_manual import PORT, assert_shown, blocks
from support.platforms import web
from support.platforms.waiting import until, until_healthy
from support.runtimes.python_runtime import FOLDER
from support.runtimes.science import MARKS

pytestmark = MARKS
ROOT = Path(__file__).parents[2]
BLOCK = re.compile(r"^(?:<!-- executed by ([\w./]+)[^\n]*-->\n)?```(\w*)\n(.*?)^```$", re.DOTALL | re.MULTILINE)
PARTS = {
    title: pages
    for part in tomllib.loads((ROOT / "docs/zensical.toml").read_text())["project"]["nav"]
    for title, pages in part.items()
}
PAGES = [*PARTS["Start"], *PARTS["Use"], *PARTS["Understand"]]
RUNNERS = {
    "sh": ("block.sh", "bash -eo pipefail"),
    "python": ("block.py", "python"),
    "js": ("block.mjs", "node"),
    "c": ("shout.c", None),  # the next block compiles it
}
PRINTED = {
    "first_task.md": ["478\n", "SETTLED"],
    "functions.md": ["111\n{274177: 1, 67280421310721: 1}\nstring.Template Hello, Ada\n{'C': 10}\n3\n"],
    "maps.md": ["278\n", "126410606437752\n2432902008176640000\n285\n"],
    "programs.md": ["HELLO, WASM 42", "FROM PYTHON"],
    "tasks.md": ["126410606437752\n", "OK SETTLED"],
    "javascript.md": ["64\n64\n64\n"],
    "on_chain.md": ["this task was paid in batch", "for each task: ", "failed: TRAP, 100000 9592", "11 tests passed"],
    "sandbox.md": ["'tmp'] {'HOME': '/tmp'}"],
}


@pytest.fixture(scope="module")
def addresses(tmp_path_factory):
    folder = tmp_path_factory.mktemp("up")
    said = folder / "said"
    with mock.patch.dict(os.environ, EDGORA_RUNTIMES_DIR=str(FOLDER)):
        del os.environ["EDGORA_RUNTIMES"]
        with platform(folder / "run", said) as (_, urls):
            assert_shown("docs/operating.md", said.read_text().replace(f"{folder}/", ""), varying=PORT)
            gateway = re.search(r"^gateway: (http://[\d.:]+)", said.read_text(), re.MULTILINE)[1]
            chain = re.search(r"^chain: (http://[\d.:]+)", said.read_text(), re.MULTILINE)[1]
            allocator = re.search(r"^allocator: (http://[\d.:]+)", said.read_text(), re.MULTILINE)[1]
            yield {
                "http://127.0.0.1:8190": allocator,
                "http://127.0.0.1:8545": chain,
                "http://127.0.0.1:8100": urls[0],
                "http://127.0.0.1:8070": gateway,
            }
    assert '"level"' not in said.read_text(), "the nodes' logs would scroll the addresses away"
    assert '"level"' in (folder / "run/logs/node0.api.log").read_text()


def environment(addresses, tmp_path):
    return os.environ | {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "EDGORA_HOME": str(tmp_path / "home"),
        "EDGORA_NODE": addresses["http://127.0.0.1:8100"],
    }


@pytest.mark.parametrize(
    ("page", "varying"),
    [
        ("clusters.md", None),
        ("upgrades.md", None),
        ("selling.md", r'(?<="cores": )\d+|(?<="memory_mib": )\d+'),
        ("observing.md", r"(?<=^0 yes ).*"),
    ],
)
def test_the_first_command_for_operators_prints_what_its_page_shows(addresses, tmp_path, page, varying):
    node = addresses["http://127.0.0.1:8100"]
    until(lambda: len(web.get(f"{node}/v1/tolerance").json()["voting"]) == 4)
    until_healthy([node])
    command = blocks(f"docs/{page}", "sh")[0].strip().replace("http://127.0.0.1:8100", node)
    command = re.sub(r"edgora (status|top)", r"\g<0> --timeout 60", command)  # a busy node is not a dead one
    env = environment(addresses, tmp_path) | {"COLUMNS": "200"}
    done = subprocess.run(["sh", "-c", command], env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert_shown(f"docs/{page}", done.stdout, varying)


@pytest.mark.parametrize("page", PAGES)
def test_every_block_runs(addresses, tmp_path, page):
    (tmp_path / "photo.png").write_bytes(photo())
    (tmp_path / "tests").symlink_to(ROOT / "tests")
    env = environment(addresses, tmp_path)
    if page == "on_chain.md":  # it builds in a checkout
        shutil.copytree(ROOT / "examples/contract", tmp_path / "examples/contract", ignore=lambda *_: ("out", "cache"))
        shutil.copytree(ROOT / "contracts/src", tmp_path / "contracts/src")
        (tmp_path / "contracts/tools").symlink_to(ROOT / "contracts/tools")
        env["PATH"] = f"{next(ROOT.glob('node_modules/@foundry-rs/forge-*/bin'))}:{env['PATH']}"
    printed, answer = "", None
    for elsewhere, language, text in BLOCK.findall(
        (ROOT / ("README.md" if page == "index.md" else f"docs/{page}")).read_text()
    ):
        if elsewhere:
            assert (ROOT / elsewhere).exists()
            answer = None
            continue
        if language == "text":  # what the block before it prints
            assert answer is None or answer.strip() == text.strip()
            continue
        name, command = RUNNERS[language]
        (tmp_path / name).write_text(re.sub("|".join(addresses), lambda url: addresses[url[0]], text))
        if language == "js":
            install_package(tmp_path)
        if command:
            done = subprocess.run(
                [*shlex.split(command), name], cwd=tmp_path, env=env, capture_output=True, text=True, check=False
            )
            assert done.returncode == 0, text + done.stdout + done.stderr
            printed, answer = printed + done.stdout, done.stdout
    for expected in PRINTED.get(page, ()):
        assert expected in printed
    if page == "functions.md":
        names = [fields["name"] for fields in Journal(tmp_path / "home/ue.journal").tasks().values()]
        assert names.count("factors") == 1, "importing sympy needs no second attempt"
