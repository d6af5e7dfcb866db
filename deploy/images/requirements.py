"""requirements.py [EXTRA...]: writes NAME.txt with the packages of each layer, as pyproject.toml names them.

A change elsewhere in that file leaves these lists, and so the layers made from them, as they are.
"""

import sys
import tomllib
from pathlib import Path

document = tomllib.loads(Path("pyproject.toml").read_text("utf-8"))
extras = document["project"]["optional-dependencies"]
client = document["project"]["dependencies"]
asked = [package for extra in sys.argv[1:] for package in extras[extra]]
lists = {
    "node": client + extras["node"] + extras["chain"] + asked,
    "fleet": client
    + asked
    + ["numpy", *(package for package in extras["node"] if package.startswith(("wasmtime", "cachetools")))],
    "gateway": [package for package in extras["models"] if package.startswith(("numpy", "onnx"))],
    "native": extras["models"] + extras["audio"] + extras["native"],
    "chat": extras["chat"],
    "solve": extras["solve"],
    "solc": ["py-solc-x"],
    "build": document["build-system"]["requires"],
}
for name, packages in lists.items():
    Path(f"{name}.txt").write_text("\n".join(package for package in packages if not package.startswith("edgora")))
