"""Old calls of the sandbox."""

import math
from typing import Any

from edgora.compat.patches import converts


@converts("edgora.compute.runtimes.classic.watchdog:EngineTimeout.__init__")
def _timeout_without_end(self: Any, engine: object) -> None:
    from edgora.compute.runtimes.classic.watchdog import EngineTimeout

    cls: Any = EngineTimeout
    cls.__init__(self, engine, math.inf, None)
