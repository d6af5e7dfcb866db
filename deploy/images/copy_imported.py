"""copy_imported.py FOLDER MODULE...: copies those of our modules that importing these loads.

An engine repeats a step of a build whenever a file that it was given changes. A slow step gets only such a folder.
"""

import importlib
import shutil
import sys
from pathlib import Path

folder, *names = sys.argv[1:]
for name in names:
    importlib.import_module(name)
for name, module in list(sys.modules.items()):
    if name.startswith("edgora.") and module.__file__ and module.__package__:
        package = Path(folder, *module.__package__.split("."))
        package.mkdir(parents=True, exist_ok=True)
        shutil.copy(module.__file__, package)
