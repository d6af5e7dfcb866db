"""What tests give to workers in other processes, which import it by name."""

import os
import signal
import threading
from pathlib import Path


def doubled(number: int) -> int:
    if number < 0:
        raise ValueError(f"{number} is below 0")
    return 2 * number


def told(place: Path) -> str:
    """Leaves a line in the item's own file each time it is run. `pid`, a pipe, hears who runs it and is left waiting."""
    with place.with_suffix(".ran").open("a") as ran:
        ran.write("once\n")
    if place.name == "ends":
        os.kill(os.getpid(), signal.SIGKILL)
    if place.name == "waits" and not place.with_suffix(".killed").exists():
        place.with_suffix(".pid").write_text(str(os.getpid()))
        threading.Event().wait()
    return place.name
