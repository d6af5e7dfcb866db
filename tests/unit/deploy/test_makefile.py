"""`make` takes a Python that fits, and says in one line what is lacking before it installs anything."""

import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
pytestmark = pytest.mark.skipif(shutil.which("make") is None, reason="no make")


class Machine:
    """A checkout, and a PATH with nothing but a shell and the programs that a test puts there."""

    def __init__(self, folder: Path) -> None:
        self.bin, self.checkout = folder / "bin", folder / "checkout"
        self.bin.mkdir()
        for name in ("Makefile", ".ci/targets.mk", "pyproject.toml", "constraints.txt", "deploy/find_python.sh"):
            (self.checkout / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, self.checkout / name)
        (self.bin / "sh").symlink_to(shutil.which("sh"))

    def program(self, name: str, script: str) -> Path:
        (self.bin / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.bin / name).chmod(0o755)
        return self.bin / name

    def python(self, name: str, minor: int, patch: int = 1, *, has_venv: bool = True) -> None:
        """This Python, which claims another version."""
        claims = f"import sys, sysconfig, importlib.util as u; sys.version_info = (3, {minor}, {patch}); "
        claims += f"sys.executable = '{self.bin / name}'; u.find_spec = lambda _: {has_venv}; exec(sys.argv[1])"
        self.program(name, f'exec {shlex.quote(sys.executable)} -S -c "{claims}" "$2"')

    def make(self, *words: str) -> subprocess.CompletedProcess[str]:
        command = [shutil.which("make"), *words]
        return subprocess.run(
            command, cwd=self.checkout, env={"PATH": str(self.bin)}, capture_output=True, text=True, check=False
        )

    def refusal(self, goal: str) -> str:
        done = self.make(goal)
        (line,) = (done.stdout + done.stderr).splitlines()
        assert done.returncode
        assert not (self.checkout / ".venv").exists()
        return line


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


@pytest.mark.parametrize(
    ("version", "taken"), [((13, 9), "python"), ((14, 0), "python"), ((14, 1), "python3"), ((15, 0), "python")]
)
def test_a_python_that_does_not_fit_gives_way_to_one_that_does(machine: Machine, version: tuple, taken: str) -> None:
    machine.python("python3", *version)
    machine.python("python", 14)
    assert machine.make("-n", "demo").stdout.startswith(f"'{machine.bin / taken}' -m venv")


def test_uv_fetches_a_python(machine: Machine) -> None:
    machine.python("python3", 9)
    machine.python("fetched", 14)
    mark = machine.bin / "mark"
    machine.program(
        "uv", f'if [ "$2" = install ]; then : >{mark}; else [ -e {mark} ] && echo {machine.bin}/fetched; fi'
    )
    assert machine.make("-n", "demo").stdout.startswith(f"'{machine.bin}/fetched' -m venv")


def test_what_is_lacking_is_said_in_one_line(machine: Machine) -> None:
    machine.python("python3", 15)
    machine.program("uv", "echo no network >&2; exit 2")
    assert "needs Python 3.14" in machine.refusal("demo")
    machine.python("python3", 14, has_venv=False)
    assert "apt install python3.14-venv" in machine.refusal("demo")
    machine.python("python3", 14)
    assert "needs node" in machine.refusal("test")
    assert "needs npm" in machine.refusal("up")


@pytest.mark.parametrize("goal", ["test", "test-integration", "gas"])
def test_a_node_before_26_is_refused(machine: Machine, goal: str) -> None:
    machine.python("python3", 14)
    machine.program("npm", "")
    machine.program("node", "echo v24.11.0")
    assert "needs Node 26 or later" in machine.refusal(goal)
    machine.program("node", "echo v26.15.1")
    assert "Node" not in machine.make("-n", goal).stderr


@pytest.mark.parametrize(
    ("index", "is_reached", "asked"),
    [
        (None, True, ["https://download.pytorch.org/whl/cpu", "own"]),
        ("https://mirror.example/cpu", False, ["https://mirror.example/cpu", "own"]),
        ("", True, ["own"]),
    ],
)
def test_torch_comes_from_the_index_for_the_cpu_or_else_from_pips_own(tmp_path, index, is_reached, asked) -> None:
    python = tmp_path / "python"
    python.write_text(f'#!/bin/sh\necho "$*"\ncase "$*" in *--index-url*) exit {int(not is_reached)};; esac\n')
    python.chmod(0o755)
    env = {"PATH": "/usr/bin:/bin"} | ({} if index is None else {"EDGORA_TORCH_INDEX": index})
    script = ROOT / "deploy/images/install_torch.sh"
    done = subprocess.run(["/bin/sh", script, python, "pins.txt"], env=env, capture_output=True, text=True, check=True)
    calls = [line.split() for line in done.stdout.splitlines()]
    assert [call[call.index("--index-url") + 1] if "--index-url" in call else "own" for call in calls] == asked
    assert all("pins.txt" in call and call[-1] == "torch" for call in calls)
    assert ("CUDA" in done.stderr) == (not is_reached)
