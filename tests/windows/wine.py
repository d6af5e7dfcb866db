"""Windows' CPython from conda-forge, with this checkout and Windows' wheels, under Wine. It is kept in run/windows."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
FOLDER = ROOT / "run/windows"
PYTHON, VERSION = FOLDER / "python", "3.14"
COMMAND = ["wine", str(PYTHON / "python.exe")]
"""It starts only if its three streams are pipes or a terminal. Linux's / is the drive Z:."""
ENVIRONMENT = {
    "WINEPREFIX": str(FOLDER / "prefix"),
    "WINEDEBUG": "-all",
    # No dialogs; and Python's own C library, because Wine's lacks functions that numpy needs.
    "WINEDLLOVERRIDES": "mscoree,mshtml,winedbg.exe=;ucrtbase=n,b",
    "WINEPATH": f"Z:{PYTHON};Z:{PYTHON}/Library/bin",
    "PYTHONPYCACHEPREFIX": f"Z:{FOLDER}/bytecode",
    "LC_ALL": "C.UTF-8",
}


def _run(words: str, *more: object) -> None:
    environment = os.environ | ENVIRONMENT | {"CONDA_OVERRIDE_WIN": "10", "PYTHONPYCACHEPREFIX": ""}
    environment["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    subprocess.run([*words.split(), *map(str, more)], env=environment, cwd=ROOT, check=True)


def install() -> None:
    shutil.rmtree(FOLDER, ignore_errors=True)
    create = "micromamba create --yes --quiet --always-copy --override-channels --channel conda-forge"
    _run(f"{create} --platform win-64 python={VERSION} --prefix", PYTHON)
    shutil.rmtree(PYTHON / "lib", ignore_errors=True)  # Wine would take this folder of Linux's pip for Lib
    packages = PYTHON / "Lib/site-packages"
    wheels = f"--python-platform windows --python-version {VERSION} --constraint constraints.txt"
    _run(f"uv pip install --quiet {wheels} pytest --editable .[gateway,chain,solve] --target", packages)
    for listing in packages.glob("*edgora*.pth"):
        listing.write_text("".join(f"Z:{line}\n" for line in listing.read_text().splitlines()))
    _run("wine winecfg -v win10")

    # Wine 8 lacks a function of this optional module, and the library from which Rust takes random bytes.
    (PYTHON / "DLLs/_wmi.pyd").unlink()
    if not (library := FOLDER / "prefix/drive_c/windows/system32/bcryptprimitives.dll").exists():
        (exports := FOLDER / "random.def").write_text("EXPORTS ProcessPrng = advapi32.SystemFunction036\n")
        _run("ld -m i386pep --shared --entry 0 -o", library, exports)


if __name__ == "__main__":
    install()
