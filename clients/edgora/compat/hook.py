"""The import hook: it imports a module by an old name, and gives each module of today its old names.

The classes do not inherit from `importlib.abc`, because importing that takes longer than all of this package.
"""

import importlib
import importlib.util
import sys
from collections.abc import Callable, Sequence
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType
from typing import Any, cast

from edgora.compat import patches, withdrawn
from edgora.compat.modules import today

__all__ = ["install", "when_imported"]

_awaited: dict[str, Callable[[ModuleType], None]] = {}


class _AliasLoader:
    """Loads a module under its old name. Classes and state exist once, whichever name a program uses."""

    def __init__(self, target: str) -> None:
        self._target = target

    def create_module(self, spec: ModuleSpec) -> None:
        """Leave it to Python: `exec_module` replaces the module anyway."""

    def exec_module(self, module: ModuleType) -> None:
        """Register the target under the old name, along with its submodules that are already loaded.

        Otherwise Python would import such a submodule again under its old name and assign it to the package attribute
        of the same name. That could overwrite a function, such as `table2` from the module `table2`.
        """
        old_name = module.__name__
        sys.modules[old_name] = patches.as_released(importlib.import_module(self._target), old_name)
        for name, submodule in list(sys.modules.items()):
            alias = old_name + name.removeprefix(self._target)
            if name.startswith(self._target + ".") and alias not in sys.modules and today(alias) == name:
                sys.modules[alias] = patches.as_released(submodule, alias)

    def get_code(self, _fullname: str) -> CodeType | None:
        """Serve `python -m OLD_NAME`."""
        spec: Any = importlib.util.find_spec(self._target)
        return cast(CodeType | None, spec.loader.get_code(self._target))


class _WithdrawnLoader:
    """Fails only when the module is imported or run, so that `importlib.util.find_spec` raises nothing."""

    def create_module(self, spec: ModuleSpec) -> None:
        self.get_code(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        """Never reached, but Python requires it of a loader."""

    def get_code(self, fullname: str) -> None:
        # `from package import module` would swallow a ModuleNotFoundError, and its message with it.
        raise ImportError(withdrawn.sentence(fullname), name=fullname)


class _PatchingLoader:
    """Stands in for a module's own loader until the module has been executed, and then adds the old names."""

    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def exec_module(self, module: Any) -> None:
        module.__loader__ = module.__spec__.loader = self._loader
        self._loader.exec_module(module)
        _awaited.get(module.__name__, patches.apply)(module)


class _Finder:
    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if fullname in _awaited:
            return self._patching_spec(fullname, path, target)
        if not fullname.startswith("edgora.") or fullname.startswith(("edgora.compat.shims", "edgora.compat.restored")):
            return None
        if fullname in withdrawn.MODULES:
            return ModuleSpec(fullname, cast(Any, _WithdrawnLoader()))
        if (name := today(fullname)) is not None:
            found = importlib.util.find_spec(name)
            if found is None:
                return None
            is_package = found.submodule_search_locations is not None
            return ModuleSpec(fullname, cast(Any, _AliasLoader(name)), origin=found.origin, is_package=is_package)
        return self._patching_spec(fullname, path, target)

    def _patching_spec(self, fullname: str, path: Sequence[str] | None, target: ModuleType | None) -> ModuleSpec | None:
        for finder in sys.meta_path:
            if finder is not self and (spec := finder.find_spec(fullname, path, target)) is not None:
                if spec.loader is not None:
                    spec.loader = cast(Any, _PatchingLoader(spec.loader))
                return spec
        return None


def when_imported(name: str, then: Callable[[ModuleType], None]) -> None:
    """Call `then` with another package's module, now or once it is imported."""
    if name in sys.modules:
        then(sys.modules[name])
    else:
        _awaited[name] = then


def install() -> None:
    """Make the old names work in all modules that are imported from now on.

    The finder goes first in `sys.meta_path`, because the standard finder would load the submodules of an aliased
    package a second time.
    """
    if not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _Finder())
        for name, module in list(sys.modules.items()):
            if name.startswith("edgora.compat."):
                patches.apply(module)
