"""A lock file names one environment however it is saved, and installs nothing that it has not pinned."""

import hashlib
import zipfile

import pytest

from edgora.compute.runtimes.environments.folder import EnvironmentFolder
from edgora.compute.runtimes.environments.guest.confinement import lack
from edgora.compute.runtimes.environments.lock import Lock, read_lock
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.tasks.environments import Environment, approved_environments

HASH = f"--hash=sha256:{'a' * 64}"
BARE = Lock(Environment("science", "", {}), (), "")


@pytest.fixture
def lock(tmp_path):
    def reads(text, encoding="utf-8"):
        (tmp_path / "deep.lock").write_bytes(text.encode(encoding))
        return read_lock(tmp_path / "deep.lock")

    return reads


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_comments_order_and_spelling_do_not_change_it(lock, encoding):
    plain = lock(f"a-b==1 {HASH}\ntorch==2+cpu {HASH}")
    assert lock(f"# ours\r\ntorch==2+cpu \\\r\n  {HASH}\r\n  # via x\r\nA_b[x]==1 {HASH}\r\n", encoding) == plain
    assert lock(f"a-b==2 {HASH}\ntorch==2+cpu {HASH}").environment.digest != plain.environment.digest


@pytest.mark.parametrize(
    "text", ["", "a==1", f"a>=1 {HASH}", "-e .", f"a==1 ; os_name=='nt' {HASH}", f"a==1 {HASH}\nA==2 {HASH}"]
)
def test_what_is_not_pinned_is_refused(lock, text):
    with pytest.raises(Refused, match=r"deep\.lock") as refusal:
        lock(text)
    assert "--generate-hashes" in refusal.value.fix


def test_an_approval_tells_all_of_many_packages(lock):
    environment = lock("\n".join(f"some-package-{n}==1.{n}+cpu {HASH}" for n in range(60))).environment
    assert len(environment.approval) > 1
    assert approved_environments(environment.approval) == [environment]


@pytest.mark.slow
@pytest.mark.skipif(bool(lack()), reason=lack())
def test_a_wheel_is_installed_only_with_its_hash_and_if_it_imports(lock, tmp_path, monkeypatch):
    wheel = tmp_path / "own-1-py3-none-any.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("own/__init__.py", "")
        archive.writestr("own-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: own\nVersion: 1\n")
        archive.writestr("own-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        archive.writestr("own-1.dist-info/RECORD", "")
    monkeypatch.setattr(f"{lack.__module__}.lack", lambda: "an image may be built on a kernel without Landlock")
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    monkeypatch.setenv("PIP_FIND_LINKS", str(tmp_path))
    folder = EnvironmentFolder(tmp_path / "runtimes")
    pin = f"own==1 --hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}"
    folder.install(lock(pin))
    for text, words in ((f"own==1 {HASH}", "HASHES"), (f"# import: absent\n{pin}", "No module named 'absent'")):
        with pytest.raises(Unavailable, match=words):
            folder.install(lock(text))
    assert folder.installed() == [lock(pin)]

    monkeypatch.setattr(f"{EnvironmentFolder.__module__}.read_lock", lambda _: BARE)
    pin = f"own==1 --hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}"
    assert pin in read_lock(folder.extended(["Own"])).text
    with pytest.raises(Refused, match="pip cannot add absent"):
        folder.extended(["absent"])


@pytest.mark.parametrize(
    ("source", "digest"),
    [("science-1", "cd33201affffa2ca3652451192194e3b"), ("science-2", "65c366e7a23e83eb08c97163563870e4")],
)
def test_a_released_lock_of_science_keeps_its_name_and_digest(source, digest):
    released, newest = read_lock(source).environment, read_lock("science").environment
    assert released[:2] == ("science", digest)
    assert newest.packages.keys() >= {*released.packages, "pyarrow", "matplotlib"}


@pytest.mark.parametrize("text", ["a b", "--pre", "a @ file:///a.whl", ""])
def test_only_a_package_can_be_added(tmp_path, text):
    with pytest.raises(Refused, match="is not a package"):
        EnvironmentFolder(tmp_path).extended([text])
