"""Debian's Python for ARM under qemu, with the libraries of the sandbox. The first use downloads 30 MB into the cache."""

import os
import platform
import shutil
import subprocess
import sys
import zlib
from importlib.metadata import version
from pathlib import Path

ROOT = Path(__file__).parents[3]
LIBRARIES = [
    f"{name}=={version(name)}"
    for name in (
        "wasmtime",
        "cachetools",
        "charset-normalizer",
        "msgspec",
        "cryptography",
        "pycryptodome",
        "tiny-keccak",
    )
]
_CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "edgora/ci")
FOLDER = _CACHE / f"aarch64-{zlib.crc32(str(LIBRARIES).encode()):x}"
LACKS = ", ".join(tool for tool in ("qemu-aarch64", "apt-get", "dpkg-deb") if not shutil.which(tool))
if not LACKS and platform.freedesktop_os_release()["ID"] != "debian":
    LACKS = "Debian's mirrors"  # Ubuntu's have no arm64


def python() -> Path:
    """Return a script that is that Python. It is also its `sys.executable`, so child processes are emulated too."""
    script, system = ROOT / "run/python-aarch64", FOLDER / "system"
    if not (FOLDER / "whole").exists():
        _unpack_debians_python(system)
        real = (system / "usr/bin/python3").resolve()
        pip = [Path(sys.executable).with_name("uv"), "pip", "install", "--quiet", "--python", sys.executable]
        pip += ["--python-platform", "aarch64-manylinux_2_34", "--python-version", real.name.removeprefix("python")]
        subprocess.run([*pip, "--target", FOLDER / "site", "-c", ROOT / "constraints.txt", *LIBRARIES], check=True)
        (FOLDER / "whole").touch()
    script.parent.mkdir(exist_ok=True)
    script.write_text(f"""#!/bin/sh
export PYTHONHOME='{system}/usr' PYTHONPATH='{FOLDER}/site:{ROOT}/services' PYTHONDONTWRITEBYTECODE=
exec qemu-aarch64 -cpu cortex-a72 -L '{system}' -0 "$0" '{(system / "usr/bin/python3").resolve()}' "$@"
""")
    script.chmod(0o755)
    return script


def _unpack_debians_python(system: Path) -> None:
    """apt gets a state of its own, so this needs no root and installs nothing."""
    state = FOLDER / "apt"
    for name in ("lists", "archives"):
        (state / name / "partial").mkdir(parents=True, exist_ok=True)
    (state / "status").touch()
    options = ["APT::Architecture=arm64", "APT::Architectures=arm64", "Debug::NoLocking=1", f"Dir::Cache={state}"]
    options += [f"Dir::State::Lists={state}/lists", f"Dir::State::status={state}/status"]
    apt = ["apt-get", "-qq", *(word for option in options for word in ("-o", option))]
    subprocess.run([*apt, "update"], check=True)
    subprocess.run([*apt, "install", "--download-only", "--no-install-recommends", "python3"], check=True)
    for package in state.glob("archives/*.deb"):
        subprocess.run(["dpkg-deb", "--extract", package, system], check=True)
