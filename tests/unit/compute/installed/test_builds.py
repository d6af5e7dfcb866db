"""How builds are installed and chosen. A tiny module stands in for an interpreter, and a folder for the package index."""

import hashlib
import io
import itertools
import json
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import threading
import zipfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.compute.limits import Limits
from edgora.compute.runtimes.classic.engine import assemble
from edgora.compute.runtimes.installed.builds import Build, NpmPackage, Recipe, Wheel, preferred_build
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.runtimes.installed.installer import install, keep_packages
from edgora.compute.runtimes.installed.recipes import RECIPES
from edgora.compute.sandbox import Sandbox
from edgora.deploy.setup.runtimes import install_offered, python_meanwhile
from edgora.wire.errors import Unavailable
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramInput
from edgora.wire.tasks.module import module_digest
from edgora.wire.tasks.runtimes import ONNX, PYTHON

TINY = assemble('(module (memory (export "memory") 1) (func (export "_start")))')
A, B, NEWER = Build.of(1, b"a"), Build.of(1, b"b"), Build.of(2, b"c")


@pytest.fixture
def index(tmp_path, monkeypatch):
    """Yield the wheel that the recipe pins, and a list with an entry for each time that it was built."""
    wheel, built = tmp_path / "tiny-1-py3-none-any.whl", []
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("tiny-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: tiny\nVersion: 1\n")
        archive.writestr("tiny-1.dist-info/WHEEL", "Wheel-Version: 1.0\nTag: py3-none-any\n")
    pin = Wheel("tiny", "1", "any", hashlib.sha256(wheel.read_bytes()).hexdigest())
    monkeypatch.setitem(RECIPES, PYTHON, Recipe("Tiny 1", 1, "tiny", [pin], lambda *_: built.append(1) or TINY))
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", str(tmp_path))
    monkeypatch.setenv("EDGORA_RUNTIMES_DIR", str(tmp_path / "runtimes"))
    return wheel, built


@pytest.fixture
def registry(tmp_path, monkeypatch):
    """Yield the package that the recipe of `onnx` pins. Only a project's .npmrc names its registry, which wants a login."""

    class WantsLogin(SimpleHTTPRequestHandler):
        def do_GET(self):
            return super().do_GET() if self.headers["Authorization"] == "Bearer mine" else self.send_error(401)

    described = {"name": "tiny", "version": "1.0.0"}
    with tarfile.open(package := tmp_path / "tiny.tgz", "w:gz") as archive:
        member = tarfile.TarInfo("package/package.json")
        member.size = len(content := json.dumps(described).encode())
        archive.addfile(member, io.BytesIO(content))
    pin = NpmPackage("tiny", "1.0.0", hashlib.sha256(package.read_bytes()).hexdigest())
    monkeypatch.setitem(RECIPES, ONNX, Recipe("Tiny 1", 1, "tiny", [pin], lambda *_: TINY))
    for name in ("npm_config_registry", "NPM_CONFIG_REGISTRY"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("npm_config_cache", str(tmp_path / "cache"))
    monkeypatch.setenv("LOGIN", "mine")
    monkeypatch.setenv("EDGORA_RUNTIMES_DIR", str(tmp_path / "runtimes"))
    with HTTPServer(("127.0.0.1", 0), partial(WantsLogin, directory=tmp_path)) as server:
        place = f"//127.0.0.1:{server.server_port}/"
        versions = {"1.0.0": described | {"dist": {"tarball": f"http:{place}tiny.tgz"}}}
        (tmp_path / "tiny").write_text(json.dumps({"name": "tiny", "versions": versions}))
        (tmp_path / "package.json").write_text("{}")
        (tmp_path / ".npmrc").write_text(f"registry = http:{place}\r\n{place}:_authToken=${{LOGIN}}\r\n")
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield package
        server.shutdown()


def run():
    limits = Limits(10**6, 16, 1024, 60_000)
    return Sandbox().run(None, ProgramInput().pack(), limits, digest=module_digest(b""), runtime=PYTHON)


def command(*words):
    ended = CliRunner().invoke(app, ["runtime", *words, "--json"])
    return ended.exit_code, json.loads(ended.stdout)


@pytest.mark.slow
def test_four_that_install_at_once_build_once(index):
    assert "not installed" in run().reason
    with ThreadPoolExecutor(4) as pool:
        assert set(pool.map(install, [PYTHON] * 4)) == {Build.of(1, TINY)}
    assert (len(index[1]), run().code) == (1, ResultCode.OK)


def test_a_wheel_other_than_the_pinned_one_is_not_built(index):
    wheel, built = index
    with zipfile.ZipFile(wheel, "a") as archive:
        archive.writestr("more", "")
    with pytest.raises(Unavailable, match="not the pinned one"):
        install(PYTHON)
    assert (built, RuntimeFolder().installed(PYTHON)) == ([], None)


@pytest.mark.slow
def test_a_package_comes_by_npms_own_settings(registry, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("LOGIN", "another")
        with pytest.raises(Unavailable, match=r"npm cannot download tiny 1\.0\.0: E401"):
            install(ONNX)
        patch.setenv("PATH", "")
        with pytest.raises(Unavailable, match=r"npm, .* is not installed"):
            install(ONNX)
    assert (install(ONNX), RuntimeFolder().is_ready(ONNX)) == (Build.of(1, TINY), True)


@pytest.mark.slow
def test_a_kept_package_is_built_into_another_folder_without_npm(registry, tmp_path, monkeypatch):
    keep_packages(ONNX)
    monkeypatch.setenv("PATH", "")
    assert install(ONNX, tmp_path / "own") == Build.of(1, TINY)
    assert (RuntimeFolder(tmp_path / "own").is_ready(ONNX), RuntimeFolder().installed(ONNX)) == (True, None)


@pytest.mark.slow
def test_a_package_other_than_the_pinned_one_is_not_built(registry):
    content = registry.read_bytes()
    registry.write_bytes(content[:4] + bytes(4) + content[8:])  # another date
    with pytest.raises(Unavailable, match="not the pinned one"):
        install(ONNX)


def test_a_platform_without_an_index_goes_on_and_says_what_it_lacks(index, monkeypatch, capsys):
    from edgora.cli.output import progress

    index[0].unlink()
    monkeypatch.setenv("EDGORA_RUNTIMES", PYTHON)
    install_offered(progress)
    said = capsys.readouterr().err
    assert "going on without the runtime python: pip cannot download tiny==1" in said
    assert "`edgora runtime install python`" in said


@pytest.mark.slow
@pytest.mark.usefixtures("index")
def test_an_installation_beside_the_demo_reports_its_failure_and_ends_with_the_demo(monkeypatch):
    from edgora.cli.output import progress

    monkeypatch.setenv("EDGORA_RUNTIMES", PYTHON)
    with python_meanwhile(progress) as installed:  # another process has the real recipe, which this index lacks
        assert "pip cannot download" in installed.exception().detail
    with python_meanwhile(progress) as installed:
        pass
    assert "ended with status -15" in installed.exception(0).detail
    install(PYTHON)
    with python_meanwhile(progress) as installed:
        assert installed is None


@pytest.mark.usefixtures("index")
def test_damaged_machine_code_is_made_again_and_a_damaged_build_is_never_run():
    build, folder = install(PYTHON, wasm=TINY), RuntimeFolder()
    (code,) = (folder.path / "code").glob("*/*")
    code.write_bytes(b"damaged")
    assert run().code is ResultCode.OK
    code.unlink()
    folder.module_path(PYTHON, build).write_bytes(TINY[:-1] + b"\0")
    assert (run().code, folder.installed(PYTHON)) == (ResultCode.UNAVAILABLE, None)


def test_the_commands_list_and_install_a_build_from_a_file(index, tmp_path):
    states = lambda: {row["name"]: row["state"] for row in command("list")[1]["runtimes"]}
    assert states() == {"classic": "built in", "wasi": "built in", PYTHON: "not installed", ONNX: "not installed"}
    assert command("install", "ruby")[1]["error"]["fix"] == "name one of: python, onnx"
    assert command("install", PYTHON, "--from", str(index[0]))[0] == 2
    (file := tmp_path / "tiny.wasm").write_bytes(TINY)
    assert command("install", PYTHON, "--from", str(file)) == (0, {"installed": {PYTHON: Build.of(1, TINY).engine}})
    assert (states()[PYTHON], index[1]) == ("installed", [])


@pytest.mark.parametrize(
    ("own", "listed", "wanted"),
    [
        (None, [A, None, None, None], None),  # one validator may lie
        (A, [A, NEWER, None, None], A),
        (None, [A, A, None, None], A),
        (B, [A, A, A, B], A),
        (NEWER, [A, A, A, NEWER], NEWER),  # the first of an upgrade
        (A, [A, A, NEWER, NEWER], NEWER),
    ],
)
def test_a_server_takes_over_only_a_build_that_an_honest_validator_has(own, listed, wanted):
    assert preferred_build(own, listed, faulty=1) == wanted


def test_validators_end_on_one_build_if_two_of_them_begin_with_the_same():
    for installed in itertools.product([None, A, B], repeat=4):
        listed = list(installed)
        for index in [*range(4)] * 2:
            listed[index] = preferred_build(installed[index], listed, faulty=1)
        assert len(set(listed)) == 1 or max(installed.count(A), installed.count(B)) < 2, installed


def test_the_installer_works_from_the_few_modules_that_the_image_copies_for_it(tmp_path):
    root, installer = Path(__file__).parents[4], "edgora.compute.runtimes.installed.installer"

    def python(source, *arguments):
        paths = {"PYTHONPATH": f"{source}:{sysconfig.get_path('platlib')}"}  # with -S, Edgora is not found there
        subprocess.run([sys.executable, "-SP", *arguments], env=paths, check=True)

    python(root / "services", root / "deploy/images/copy_imported.py", tmp_path, installer)
    guest = "edgora/compute/runtimes/installed/python"
    shutil.copytree(root / "services" / guest, tmp_path / guest, dirs_exist_ok=True)
    python(tmp_path, "-c", f"import {installer}")
    for edited in ("node", "market", "ledger", "wire/rest", "wire/reasons.py", "compute/sandbox.py"):
        assert not (tmp_path / "edgora" / edited).exists(), "an edit there would build the runtimes again"
