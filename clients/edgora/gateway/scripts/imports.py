"""Which modules each runtime has, and which runtime to name for a script that needs another.

The gateway never changes the runtime by itself, because a native result has a weaker guarantee.
"""

import re
import sys
from collections.abc import Collection, Sequence
from itertools import takewhile

from edgora.client.tools import SANDBOX
from edgora.gateway.scripts.source import Script, module_names
from edgora.wire.errors import Refused
from edgora.wire.tasks.environments import SCIENCE, Environment
from edgora.wire.tasks.missing_modules import LEFT_OUT, ONLY_NATIVE, ONLY_WINDOWS, REMOVED

_NOWHERE = LEFT_OUT | ONLY_WINDOWS
_STANDARD = sys.stdlib_module_names | REMOVED | {"test"}
"""Also those of Python 3.11, which native servers of 0.10.0 may have."""
_IN_SCIENCE = {
    "fonttools": ("fontTools",),
    "matplotlib": ("matplotlib", "mpl_toolkits", "pylab"),
    "pillow": ("PIL",),
    "python-dateutil": ("dateutil",),
    "scikit-learn": ("sklearn",),
} | {
    name: (name,)
    for name in [
        "cloudpickle",
        "contourpy",
        "cycler",
        "joblib",
        "kiwisolver",
        "narwhals",
        "numpy",
        "packaging",
        "pandas",
        "pyarrow",
        "pyparsing",
        "scipy",
        "threadpoolctl",
        "tzdata",
    ]
}
"""The modules of each package of `science`. What any other package provides is unknown here."""
_MISSING = re.compile(r"^ModuleNotFoundError: No module named '(\w+)'\s*\Z", re.MULTILINE)


def check_imports(script: Script, files: Collection[str], runtime: str, environments: Sequence[Environment]) -> None:
    """Raise Refused if `runtime` is sure to lack a module. `files` are the names of those that the script is given."""
    own = script.own_modules | module_names([script.name, *files])
    needed = list(takewhile(lambda module: module not in own, script.first_imports))  # its own code can do anything
    if runtime == SANDBOX:
        lacking = [module for module in needed if _sandbox_lacks(module)]
    else:
        chosen = [each for each in environments if runtime in {"native", each.name}]
        lacking = [module for module in needed if chosen and all(_lacks(each, module) for each in chosen)]
    if lacking:
        detail = f"{script.name} imports {lacking[0]}, which the runtime {runtime} lacks"
        raise Refused(detail, field="runtime", fix=_fix(needed, environments))


def fix_for_import(stderr: str, runtime: str, environments: Sequence[Environment]) -> str:
    """Return the fix for a run in the sandbox that has ended because a module is missing, and otherwise ""."""
    if runtime != SANDBOX or (found := _MISSING.search(stderr)) is None:
        return ""
    module = found[1].lstrip("_")  # as `_ctypes`
    return _fix([module], environments) if _sandbox_lacks(module) else ""


def _is_standard(module: str) -> bool:
    return module in _STANDARD or module.startswith("_")  # private ones come and go


def _sandbox_lacks(module: str) -> bool:
    return module in REMOVED | ONLY_NATIVE | _NOWHERE or not _is_standard(module)


def _modules_of(packages: Collection[str]) -> set[str]:
    return {module for name in packages for module in _IN_SCIENCE.get(name, [name.replace("-", "_")])}


def _lacks(environment: Environment, module: str) -> bool:
    is_known = bool(environment.packages) and environment.packages.keys() <= _IN_SCIENCE.keys()
    return is_known and not _is_standard(module) and module not in _modules_of(environment.packages)


def _fix(needed: Sequence[str], environments: Sequence[Environment]) -> str:
    if removed := sorted(REMOVED.intersection(needed)):
        return f"Python 3.14 no longer has {removed[0]}: do without it, or put a copy into a .pyz with the script"
    if left_out := sorted(_NOWHERE.intersection(needed)):
        return f"do without {left_out[0]}: no runtime is sure to have it"
    packaged = {module for module in needed if not _is_standard(module)}
    for environment in environments:
        if packaged <= _modules_of(environment.packages):
            return f"add runtime={environment.name} to the URL"
    if not (rest := sorted(packaged - _modules_of(_IN_SCIENCE))):
        return f"ask the operators to install and serve {SCIENCE}, and add runtime={SCIENCE} to the URL"
    return (
        f"put {rest[0]} into a .pyz with the script, if it is pure Python; or ask the operators for an environment "
        "that has it, and add runtime=NAME to the URL"
    )
