"""Checks that Pyright and Jedi find all parts of the package in a checkout: `make editors`.

Only `edgora` itself is spread over folders. So this tries one import from each package below it, and every name that the
repository imports from `edgora` directly.
"""

import ast
import subprocess
import sys
import tempfile
from pathlib import Path

import jedi

ROOT = Path(__file__).parents[3]
PYRIGHT = ("npx", "--yes", "pyright@1.1.414")


def imports() -> dict[str, Path | None]:
    """Each line, with the file to which it must lead if that is known."""
    files = [*ROOT.glob("*/edgora/*/__init__.py"), *ROOT.glob("*/edgora/[!_]*.py")]
    lines = {f"import edgora.{Path(file.relative_to(ROOT).parts[2]).stem}": file for file in files}
    folders = {file.relative_to(ROOT).parts[0] for file in files} | {"tests", "examples", "docs"}
    for file in (file for folder in folders for file in (ROOT / folder).rglob("*.py")):
        if "from edgora import" in (source := file.read_text()):
            for node in ast.walk(ast.parse(source)):
                if isinstance(node, ast.ImportFrom) and node.module == "edgora":
                    lines |= {f"from edgora import {n.name}": lines.get(f"import edgora.{n.name}") for n in node.names}
    del lines["from edgora import Ordre"]  # a test misspells it
    return lines | {"from edgora import Client": ROOT / "clients/edgora/client/sync.py"}


def main() -> int:
    lines, status = imports(), 0
    script = jedi.Script("\n".join(lines), project=jedi.Project(ROOT), environment=jedi.InterpreterEnvironment())
    for number, (line, file) in enumerate(lines.items(), 1):
        found = {name.module_path for name in script.goto(number, len(line), follow_imports=True)}
        if not (found == {file} if file else found and all(path and path.suffix == ".py" for path in found)):
            print(f"Jedi leads from `{line}` to {found or 'nothing'}")
            status = 1
    with tempfile.NamedTemporaryFile("w", prefix="imports_", suffix=".py", dir=ROOT) as trial:
        print(*lines, sep="\n", file=trial, flush=True)
        return subprocess.call([*PYRIGHT, "--warnings", trial.name], cwd=ROOT) or status


if __name__ == "__main__":
    sys.exit(main())
