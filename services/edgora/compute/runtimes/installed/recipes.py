"""The recipe of each installed runtime."""

from edgora.compute.runtimes.installed.builds import Recipe
from edgora.compute.runtimes.installed.onnx.build import RECIPE as ONNX_RECIPE
from edgora.compute.runtimes.installed.python.build import RECIPE as PYTHON_RECIPE
from edgora.wire.tasks.runtimes import ONNX, PYTHON

RECIPES: dict[str, Recipe] = {PYTHON: PYTHON_RECIPE, ONNX: ONNX_RECIPE}
