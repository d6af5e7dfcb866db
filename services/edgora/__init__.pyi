# For Pyright, which takes the names of `from edgora import ...` from the first of its extraPaths: this folder.
# Python runs clients/edgora/__init__.py, and the wheel has only that.
from ...cli.edgora import cli as cli
from ...clients.edgora import *
from ...clients.edgora import __version__ as __version__
from ...contracts.edgora import contracts as contracts
from ...lab.edgora import testing as testing
