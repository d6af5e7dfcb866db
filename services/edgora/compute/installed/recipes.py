"""The recipe of each installed runtime."""

from edgora.compute.installed.builds import Recipe
from edgora.compute.installed.python.build import RECIPE as PYTHON_RECIPE
from edgora.wire.tasks.runtimes import PYTHON

__all__ = ["RECIPES"]

RECIPES: dict[str, Recipe] = {PYTHON: PYTHON_RECIPE}
