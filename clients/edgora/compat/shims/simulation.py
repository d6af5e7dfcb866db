"""Old names of the simulator."""

from __future__ import annotations

from typing import TYPE_CHECKING

from edgora.compat.patches import computes

if TYPE_CHECKING:
    from edgora.simulation.world import Report


@computes("edgora.simulation.world:Report.violation")
def _violation(self: Report) -> object:
    from edgora.simulation.violation import Violation

    return Violation(self.rule, self.detail) if self.rule else None
