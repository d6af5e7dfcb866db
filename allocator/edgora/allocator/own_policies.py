"""Where a user's own policies come from: the folder `policies` in the working directory, and training jobs.

Only a scenario leads here. No name that a request or a vote may bring has these forms. A paper that is installed in
the folder counts as any installed one.
"""

import os
import re
import sys
from pathlib import Path

from edgora.wire.errors import NotFound

FOLDER = Path("policies")
JOBS_VARIABLE = "EDGORA_JOBS_DIR"


def add_folder_to_path() -> None:
    """Let the folder's modules be imported. It comes last, so that none of them replaces a library."""
    if FOLDER.is_dir() and (path := str(FOLDER.absolute())) not in sys.path:
        sys.path.append(path)


def trained_file(name: str) -> Path | None:
    """Return the weights that `job:ID` or `FILE.npz` names, or None for any other name. Raises NotFound."""
    if re.fullmatch(r"job:[0-9a-f]+", name):
        path = Path(os.environ.get(JOBS_VARIABLE, "run/jobs"), name.removeprefix("job:"), "files/policy.npz")
        fix = "name a training job that is finished; `edgora jobs list` shows them"
    elif name.endswith(".npz"):
        path, fix = FOLDER / name, f"put the file into the folder {FOLDER}"
    else:
        return None
    if not path.is_file():
        raise NotFound(f"the policy {name} has no file {path}: {fix}", field="policy", fix=fix)
    return path
