"""A release: the same files whoever makes it, and each of them can be used."""

import hashlib
import os
import subprocess
import sys
import tarfile
import tomllib
import zipfile
from pathlib import Path

import msgspec
import pytest

from e2e.stack import docker_client, run, run_container

pytestmark = pytest.mark.timeout(600)  # a release is built, with its images where an engine runs

ROOT = Path(__file__).parents[2]
UV = (sys.executable, "-m", "uv")
BILL_IS_VALID = """
import sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
print(JsonStrictValidator(SchemaVersion.V1_6).validate_str(sys.stdin.read()))
"""


def release(folder: Path, *arguments: str, **environment: str) -> Path:
    """What another person gets, who clones the repository into `folder`."""
    run("git", "clone", "--quiet", "--shared", str(ROOT), str(folder / "clone"))
    out = folder / "out"
    command = (sys.executable, str(folder / "clone/deploy/release.py"), "--out", str(out), *arguments)
    run(*command, env={**os.environ, **environment})
    return out


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return release(tmp_path_factory.mktemp("one"), "--no-images")


@pytest.mark.slow
@pytest.mark.needs("a minute to build a release twice")
def test_another_person_gets_the_same_files(released: Path, tmp_path: Path) -> None:
    place = tmp_path / "a longer path/of another person"
    place.mkdir(parents=True)
    mask = os.umask(0o077)
    try:
        again = release(place, "--no-images", TZ="Asia/Tokyo", LC_ALL="C", PYTHONHASHSEED="7")
    finally:
        os.umask(mask)
    sums = (released / "SHA256SUMS").read_text()
    assert (again / "SHA256SUMS").read_text() == sums
    named = dict(reversed(line.split("  ")) for line in sums.splitlines())
    found = {path.name: hashlib.sha256(path.read_bytes()).hexdigest() for path in again.iterdir()}
    assert found.pop("SHA256SUMS")
    assert found == named
    assert len(found) == 6


@pytest.mark.slow
def test_the_source_archive_installs_what_the_wheel_holds(released: Path, tmp_path: Path) -> None:
    """What the wheel does in an empty environment is tested in test_wheel.py."""
    [wheel], [source] = released.glob("*.whl"), released.glob("*[0-9].tar.gz")
    run(*UV, "venv", "--quiet", "--python", sys.executable, str(tmp_path / "env"))
    pins = ("--constraints", str(released / "constraints.txt"))
    run(*UV, "pip", "install", "--python", str(tmp_path / "env"), *pins, str(source))
    said = run(str(tmp_path / "env/bin/edgora"), "--version").stdout.decode()
    assert wheel.name.split("-")[1] in said
    [packages] = (tmp_path / "env").glob("lib/python*/site-packages")
    with zipfile.ZipFile(wheel) as held:
        names = [name for name in held.namelist() if name.startswith("edgora/")]
        assert [name for name in names if (packages / name).read_bytes() != held.read(name)] == []
    assert "edgora/cli/__init__.py" in names


@pytest.mark.slow
def test_the_bill_lists_what_is_installed_and_what_was_copied(released: Path) -> None:
    [path] = released.glob("*.cdx.json")
    tool = ("--from", "cyclonedx-bom==9.0.2", "--with", "rfc3987")  # its default checker of URLs is slow
    valid = (*UV, "tool", "run", "--quiet", *tool, "python", "-c", BILL_IS_VALID)
    assert run(*valid, data=path.read_bytes()).stdout.decode().strip() == "None"
    bill = msgspec.json.decode(path.read_bytes())
    parts = {part["purl"] for part in bill["components"]}
    pins = {line for line in (released / "constraints.txt").read_text().splitlines() if line[:1] not in "# "}
    ours = {
        f"pkg:pypi/{pin.replace('==', '@')}" for pin in pins if pin.startswith(("wallycore=", "wasmtime=", "pytest="))
    }
    assert {part.split("@")[0] for part in ours & parts} == {"pkg:pypi/wallycore", "pkg:pypi/wasmtime"}
    npm = msgspec.json.decode((ROOT / "package.json").read_bytes())["dependencies"]
    assert {part for part in parts if "/npm/" in part or part.startswith("pkg:npm")} == {
        f"pkg:npm/{name.replace('@', '%40')}@{version}" for name, version in npm.items()
    }


@pytest.mark.slow
def test_the_manual_has_every_page_of_its_index(released: Path) -> None:
    [path] = released.glob("*-manual.tar.gz")
    with tarfile.open(path) as pages:
        names = {name.split("/", 1)[-1] for name in pages.getnames()}
    settings = tomllib.loads((ROOT / "docs/zensical.toml").read_text())
    listed = {page for part in settings["project"]["nav"] for titled in part.values() for page in titled}
    assert {page.replace(".md", ".html") for page in listed} - names == set()


def test_a_folder_with_files_is_left_alone(tmp_path: Path) -> None:
    (tmp_path / "letter.txt").write_text("mine")
    command = (sys.executable, str(ROOT / "deploy/release.py"), "--out", str(tmp_path))
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert "is not empty" in done.stderr
    assert [path.name for path in tmp_path.iterdir()] == ["letter.txt"]


@pytest.mark.docker
@pytest.mark.needs("minutes to build, save and load all images again")
def test_images_load_under_the_digests_that_are_written_down(engine: None, tmp_path: Path) -> None:
    out = release(tmp_path)
    listed = dict(line.split() for line in (out / "images.txt").read_text().splitlines())
    assert {name.split(":")[0] for name in listed} == {
        "edgora-node",
        "edgora-gateway",
        "edgora-chain",
        "edgora-allocator",
        "edgora-fleet",
    }
    images = docker_client().images
    for name in listed:
        images.remove(name)  # their names alone: other names keep the layers
    [archive] = out.glob("*-images.tar.gz")
    with archive.open("rb") as file:
        images.load(file)
    for name, digest in listed.items():
        assert images.get(name).id == digest
        assert name.startswith("edgora-chain") or name.split(":")[1] in run_container(name, "--version")
        images.remove(name)
