"""Imports every exported name of every release, binds its released calls, and prints what is missing.

    python tests/released/missing.py [PART_OF_A_MODULE_NAME]

The exit code is 1 if something is missing. `edgora.compat` is the place to add it.
"""

import importlib
import json
import pkgutil
import sys
import tomllib
import warnings
from pathlib import Path
from unittest.mock import MagicMock

sys.path.insert(0, str(Path(__file__).parents[1]))

from edgora.gc_at_start import collect_seldom
from released.signatures import difference, stand_in_for_ray

HERE = Path(__file__).parent
OFFERED = {path.stem[6:]: json.loads(path.read_text()) for path in sorted(HERE.glob("names_*.json"))}
GROUPS = tomllib.loads((HERE / "withdrawn.toml").read_text())["group"]
WITHDRAWN = {
    f"edgora.{module}" if name == "*" else f"edgora.{module}:{name}"
    for group in GROUPS
    for module, names in group.items()
    if module != "reason"
    for name in names.split()
}
"""What is withdrawn from 398c6e2. Nothing of a later release is."""
FORWARDED = {
    "edgora.allocator.dpe.association:associate": "edgora.allocator.dpe.association:StepOptions",
    "edgora.allocator.privacy.evaluation:score": "edgora.allocator.privacy.evaluation:play",
    "edgora.allocator.privacy.instance:make": "edgora.allocator.privacy.model:SystemSettings",
    "edgora.node.consensus:ConsensusNode": "edgora.node.consensus:ConsensusNode",
}
"""The callables that take released arguments as `**kwargs`, each with the callable that they pass them on to."""


def _import(place):
    """Import a module as `from package import module` does, which fails in more ways than `import package.module`."""
    package, _, name = place.rpartition(".")
    if package:
        getattr(__import__(package, fromlist=[name]), name)
    return importlib.import_module(place)


def _has(module, name):
    try:
        return hasattr(module, name)
    except ImportError:
        return False


def differences(release, part=""):
    """Yield each place of the release that does not work as it did, spelt as in withdrawn.toml, and the reason."""
    signatures = json.loads((HERE / f"signatures_{release}.json").read_text())
    for place, names in OFFERED[release]["names"].items():
        if part not in place or (release == "398c6e2" and place in WITHDRAWN):
            continue
        try:
            module = _import(place)
        except (ImportError, AttributeError) as error:
            yield place, str(error)
            continue
        yield from ((f"{place}:{name}", "is gone") for name in names.split() if not _has(module, name))
        for path, released in signatures.get(place, {}).items():
            if _has(module, path.partition(".")[0]):
                target = FORWARDED.get(f"{place}:{path}")
                if why := difference(module, path, released, target and pkgutil.resolve_name(target)):
                    yield f"{place}:{path}" + ("" if why == "is gone" else "()"), why


def _import_without_torch(place):
    """torch may be missing, and takes seconds to load. Signatures do not need it."""
    sys.modules["torch"] = MagicMock()
    importlib.import_module(place)
    del sys.modules["torch"]  # SciPy would take the stand-in for torch


def main(part=""):
    stand_in_for_ray()
    _import_without_torch("edgora.allocator.learn.torch_state")
    warnings.filterwarnings("error", "edgora.compat")
    faults = []
    for release, offered in OFFERED.items():
        found = dict(differences(release, part))
        excused = {name for name in WITHDRAWN if part in name.partition(":")[0]} if release == "398c6e2" else set()
        missing = [f"{release} {name}: {why}" for name, why in found.items() if name not in excused]
        faults += missing + [
            f"{release} {name}: works, but is in withdrawn.toml" for name in excused - found.keys() if ":" in name
        ]
        count = sum(len(names.split()) for place, names in offered["names"].items() if part in place)
        print(f"{release}: {count:,} exported names, {len(missing)} missing, {len(excused)} entries withdrawn")
    print(*faults, sep="\n", end="\n" if faults else "")
    return bool(faults)


if __name__ == "__main__":
    collect_seldom()
    sys.exit(main(*sys.argv[1:]))
