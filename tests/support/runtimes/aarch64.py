"""conda-forge's Python for ARM under qemu, with the libraries of the sandbox. The first use downloads 120 MB into the cache."""

import os
import shutil
import subprocess
import sys
import sysconfig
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
VERSION, GLIBC = sysconfig.get_python_version(), "2.34"
FOLDER = _CACHE / f"aarch64-{zlib.crc32(str([VERSION, *LIBRARIES]).encode()):x}"
LACKS = ", ".join(tool for tool in ("qemu-aarch64", "micromamba") if not shutil.which(tool))


def python() -> Path:
    """Return a script that is that Python. It is also its `sys.executable`, so child processes are emulated too."""
    script, system = ROOT / "run/python-aarch64", FOLDER / "system"
    if not (FOLDER / "whole").exists():
        shutil.rmtree(FOLDER, ignore_errors=True)
        create = ["micromamba", "create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]
        create += ["--platform", "linux-aarch64", "--prefix", system]
        packages = f"python={VERSION}", f"sysroot_linux-aarch64={GLIBC}"
        subprocess.run([*create, *packages], env=os.environ | {"CONDA_OVERRIDE_GLIBC": GLIBC}, check=True)
        pip = [Path(sys.executable).with_name("uv"), "pip", "install", "--quiet", "--python", sys.executable]
        pip += ["--python-platform", f"aarch64-manylinux_{GLIBC.replace('.', '_')}"]
        subprocess.run([*pip, "--target", FOLDER / "site", "-c", ROOT / "constraints.txt", *LIBRARIES], check=True)
        (FOLDER / "whole").touch()
    script.parent.mkdir(exist_ok=True)
    script.write_text(f"""#!/bin/sh
export PYTHONHOME='{system}' PYTHONPATH='{FOLDER}/site:{ROOT}/services' PYTHONDONTWRITEBYTECODE=
exec qemu-aarch64 -cpu cortex-a72 -L '{system}/aarch64-conda-linux-gnu/sysroot' -0 "$0" '{system}/bin/python{VERSION}' "$@"
""")
    script.chmod(0o755)
    return script
