"""Installs a release from the repository's history, with the libraries that it was released with."""

import os
import sys
from pathlib import Path

import pytest

from e2e.bytecode import lend_bytecode
from e2e.node_by_node import Installation
from e2e.stack import ROOT, run

COMMIT = "761fd3a18"
"""0.10.0, the only release whose nodes and clients work with this one."""


def install(folder: Path, commit: str = COMMIT) -> Installation:
    if run("git", "-C", str(ROOT), "cat-file", "-e", f"{commit}^{{commit}}", check=False).returncode:
        pytest.skip(f"this checkout has no history back to release {commit}")
    tree, env = folder / "tree", folder / "env"
    tree.mkdir(parents=True)
    run("git", "-C", str(ROOT), "archive", "--output", str(folder / "tree.tar"), commit, ":!tests")
    run("tar", "-xf", str(folder / "tree.tar"), "-C", str(tree))
    uv, pins = (sys.executable, "-m", "uv"), ("--constraints", str(tree / "constraints.txt"))
    run(*uv, "venv", "--quiet", "--python", sys.executable, str(env))
    run(*uv, "pip", "install", "--python", str(env), *pins, f"edgora[node,chain] @ {tree.as_uri()}")
    lend_bytecode(env)
    # Without the variables that would show it the code of this release.
    variables = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    return Installation([str(env / "bin" / "edgora")], variables)


def python_of(release: Installation, program: str) -> Installation:
    """A Python program that runs in a release's environment, in place of its command."""
    return Installation([str(Path(release.command[0]).with_name("python")), "-c", program], release.env)


def founder(release: Installation, version: int) -> Installation:
    """The release's command, which founds consortia under an earlier version of the rules."""
    program = f"""
from edgora.cli import main
from edgora.deploy.setup import run_folder
run_folder.NEWEST_VERSION = {version}
main()
"""
    return python_of(release, program)
