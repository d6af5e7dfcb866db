"""Has npm download a package. So the registry, login and proxy are those of npm's own settings, wherever they stand."""

import shutil
from pathlib import Path
from typing import Final

from edgora.outbound.environment import CA_VARIABLES, child_environment, run_child
from edgora.wire.errors import Unavailable

_OPTIONS: Final = "--ignore-scripts --no-update-notifier --no-color --loglevel=error --fetch-retries=0"
"""Without a network, npm then gives up within seconds."""


def download_package(name: str, version: str, folder: Path) -> Path:
    """Put a package's archive into an empty folder, unchecked. Nothing of it is run. Raises Unavailable."""
    if (npm := shutil.which("npm")) is None:
        raise Unavailable(
            f"npm, which would download {name} {version}, is not installed", fix="install Node.js with npm"
        )
    environment = child_environment()
    environment["no_proxy"] = (
        f"{environment.get('no_proxy') or environment.get('NO_PROXY', '')},127.0.0.1"  # it knows no ranges
    )
    for variable in CA_VARIABLES:  # Node reads none of them
        if Path(authorities := environment.get(variable, "")).is_file():
            environment.setdefault("NODE_EXTRA_CA_CERTS", authorities)
    command = [npm, "pack", f"{name}@{version}", f"--pack-destination={folder}", *_OPTIONS.split()]
    ended = run_child(command, environment)
    archive = next(folder.glob("*.tgz"), None)
    if ended.returncode or archive is None:
        # Only its code: npm's sentences name the registry, and a node passes this on to its users.
        code = next((line.split()[-1] for line in ended.stderr.splitlines() if " code " in line), "no archive")
        fix = f"see what `npm pack --dry-run {name}@{version}` says"
        raise Unavailable(f"npm cannot download {name} {version}: {code}", fix=fix)
    return archive
