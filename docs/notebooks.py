"""Runs the code cells of docs/notebooks in a folder: `python docs/notebooks.py DIR`. Stops at the first exception."""

import json
import os
import sys
import time
from pathlib import Path

NOTEBOOKS = sorted((Path(__file__).parent / "notebooks").glob("*.ipynb"))


def main(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    os.chdir(folder)
    for notebook in NOTEBOOKS:
        started = time.monotonic()
        namespace: dict[str, object] = {}
        for cell in json.loads(notebook.read_text())["cells"]:
            if cell["cell_type"] == "code":
                exec("".join(cell["source"]), namespace)  # noqa: S102  # our own notebooks
        print(f"{notebook.name}: {time.monotonic() - started:.0f} s")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
