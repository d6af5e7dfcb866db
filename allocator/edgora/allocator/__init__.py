"""Task allocation: the papers' problems, their solvers, and the service that allocates live rounds.

Each paper has a folder (baas, dpe, mta, privacy, tcr). The modules next to them hold what papers share, and reach a
paper only by name, through `papers`. A new paper derives from `base.BaseProblem`, and has an entry point.

`solve` is imported on first use, so importing the package loads neither NumPy nor a solver.
"""

from typing import TYPE_CHECKING

from edgora.foundation.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from edgora.allocator.registry import solve as solve
else:
    __getattr__, __dir__ = lazy_exports(globals())
