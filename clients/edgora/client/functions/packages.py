"""The installed packages that go with a task: their files, what they require, and whether they are pure Python."""

import re
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cache
from importlib import metadata
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path
from typing import NamedTuple

from packaging.requirements import InvalidRequirement, Requirement
from packaging.utils import canonicalize_name

from edgora.client.files import LocalFile
from edgora.client.functions.imports import NeedsNative, check_name, origin_of, spec_of
from edgora.client.programs.environments import Wanted
from edgora.wire.errors import Refused
from edgora.wire.tasks import imports

FOLDER = imports.PACKAGES
_FUEL_PER_SOURCE_BYTE, _MAX_IMPORT_FUEL = 4_000, 60 * 10**9
"""What compiling and running a module takes. Of a large package only a part is imported: sympy takes half the maximum."""
_BINARY = (*EXTENSION_SUFFIXES, ".so", ".pyd", ".dll", ".dylib")
_MAX_UPLOADS = 16
"""Each package is an upload of its own, which other functions can use too. Beyond this many, the rest share one."""
_STAND_INS = {
    "sympy": {"ctypes.py": b"from struct import calcsize as sizeof\n\nc_long = 'l'\n"},
    "networkx": {"bz2.py": b"def BZ2File(*args, **options):\n    import _bz2\n"},
}
"""Files that a package gets for what the servers' Python lacks.

sympy imports ctypes only for the size of a C long, and networkx bz2 only to open such files, which then fails.
"""
_ALWAYS_NATIVE = frozenset(("numpy", "scipy", "pandas", "scikit-learn", "pillow", "torch", "pyarrow", "matplotlib"))
"""These need no probe, and their thousands of files need not be listed."""
_PROBE_TIMEOUT_S = 60
_PROBE = """
import sys, importlib.machinery as machinery
sys.path[:] = sys.argv[2:]
sources = machinery.FileFinder.path_hook((machinery.SourceFileLoader, [".py"]))
usual = sys.path_hooks[-1]
sys.path_hooks[-1] = lambda folder: (usual if folder.endswith(("lib-dynload", "DLLs")) else sources)(folder)
sys.path_importer_cache.clear()
module, *names = sys.argv[1].split()
__import__(module, fromlist=names)
"""


class _Package(NamedTuple):
    name: str
    modules: tuple[str, ...]
    """Its top-level modules."""
    files: Mapping[str, Path | bytes]
    requires: tuple[str, ...]
    has_extensions: bool
    version: str = ""


class Packages:
    """The packages of one function or script. `named` are those that the user listed, by either of their names."""

    def __init__(self, named: str | Iterable[str] = (), *, is_native: bool = False) -> None:
        self.is_native = is_native
        self.imported: dict[str, None] = {}
        """The modules of them that a guest imports while it loads the function, in order."""
        self._required: set[str] = set()
        """Those that an environment must have, because they cannot travel."""
        self._provided: set[str] = set()
        """These, and all that they require."""
        self._packages: dict[str, _Package] = {}
        self.modules: set[str] = set()
        """The top-level modules of all of them."""
        for name in [named] if isinstance(named, str) else named:
            self._add_named(name)

    def copy(self) -> "Packages":
        other = Packages(is_native=self.is_native)
        other._required, other._provided = set(self._required), set(self._provided)
        other._packages, other.modules = dict(self._packages), set(self.modules)
        other.imported = dict(self.imported)
        return other

    def natively(self) -> "Packages":
        """Return a copy for a native environment."""
        other = self.copy()
        other.is_native = True
        return other

    def path_of(self, name: str) -> Path | None:
        """Return the user's copy of a file that is sent, given its path below `FOLDER`."""
        found = (package.files.get(name) for package in self._packages.values())
        return next((path for path in found if isinstance(path, Path)), None)

    def add_module(self, module: str, user: str, names: tuple[str, ...] = ()) -> None:
        """Add the package of an installed module, and what that requires. Raises Refused if it cannot run.

        names: What is imported from the module. These may be modules too.
        """
        top = module.partition(".")[0]
        if top == "edgora":
            detail = f"{user} uses {module}, but a task cannot start tasks"
            raise Refused(detail, field="function", fix="use the client outside the function")
        check_name(module, user)
        known = [package for package in self._packages.values() if top in package.modules]
        for package in known or _providers(top):
            self._add(package, (module, *names), f"{user} uses")

    @contextmanager
    def optionally(self) -> Iterator[None]:
        """For an import that may fail: what it adds meanwhile is neither refused, nor required of an environment."""
        before = self.copy()
        with suppress(Refused, ImportError):
            yield
        if self._required != before._required:  # noqa: SLF001 - of this class
            vars(self).update(vars(before))

    def add_data_of(self, standard: str, user: str) -> None:
        """Add what a module of the standard library would read from the system."""
        if standard.partition(".")[0] == "zoneinfo":
            if origin_of("tzdata") == "missing":
                detail = f"{user} uses {standard}, but a task has no database of time zones"
                raise Refused(detail, field="packages", fix="pip install tzdata, and it goes along")
            self.add_module("tzdata", user)

    def uploads(self) -> list[LocalFile]:
        groups = [
            self._files_of(package)
            for name, package in sorted(self._packages.items())
            if package.files and name not in self._provided
        ]
        if len(groups) > _MAX_UPLOADS:
            rest = {name: path for group in groups[_MAX_UPLOADS - 1 :] for name, path in group.items()}
            groups[_MAX_UPLOADS - 1 :] = [rest]
        uploads, taken = [], set[str]()
        for group in groups:  # the parts of a namespace package may all have its `__init__.py`
            uploads.append(_packed({name: group[name] for name in group if name not in taken}))
            taken.update(group)
        return uploads

    def _files_of(self, package: _Package) -> Mapping[str, Path | bytes]:
        return {name: path for name, path in package.files.items() if not self.is_native or isinstance(path, Path)}

    def wanted(self, name: str, cause: str) -> Wanted:
        """Return what they ask of an environment."""
        used = (
            each for each in self._packages.values() if each.name in self._required or each.name not in self._provided
        )
        versions = sorted((str(canonicalize_name(each.name)), each.version) for each in used if each.version)
        return Wanted(name, frozenset(map(canonicalize_name, self._required)), tuple(versions), cause)

    def _provide(self, package: _Package) -> None:
        if package.name not in self._provided:
            self._provided.add(package.name)
            self._packages[package.name] = package
            self.modules.update(package.modules)
            for required in filter(None, map(_distribution, package.requires)):
                self._provide(required)
        if package.name.lower() in _ALWAYS_NATIVE:
            self._required.add(package.name)

    def _add_named(self, name: str) -> None:
        try:
            wanted = Requirement(name)
        except InvalidRequirement, TypeError:
            raise Refused(f"{name!r} is not the name of a package", field="packages") from None
        origin = origin_of(wanted.name) if wanted.name.isidentifier() else "missing"
        if origin == "standard":
            return
        packages = _providers(wanted.name) if origin != "missing" else [_distribution(wanted.name)]
        for package in packages:
            if package is None:
                raise Refused(f"{name} is not installed here", field="packages", fix=f"pip install {name!r}")
            if wanted.specifier and (version := metadata.version(package.name)) not in wanted.specifier:
                detail = f"{name} is asked for, and {version} is installed here"
                raise Refused(detail, field="packages", fix=f"pip install {name!r}")
            self._add(package, (), "packages= has")
            for extra in sorted(wanted.extras):
                for required in filter(None, map(_distribution, _requirements(package.name, extra))):
                    self._add(required, (), f"packages= has {name}, which needs")

    def _add(self, package: _Package, imported: tuple[str, ...], user: str) -> None:
        # Some packages have an extension only to be faster, and fall back to Python.
        public = [name for name in package.modules if not name.startswith("_")]
        if package.name in self._provided:
            return
        if package.has_extensions and (
            package.name.lower() in _ALWAYS_NATIVE or not _runs_without_extensions(imported or tuple(public[:1]))
        ):
            if not self.is_native:
                raise NeedsNative(f"{user} {package.name}, which needs a C extension", "packages")
            self._required.add(package.name)
            self._provide(package)
        if package.name not in self._packages:
            self._packages[package.name] = package
            self.modules.update(package.modules)
            for required in filter(None, map(_distribution, package.requires)):
                self._add(required, (), f"{user} {package.name}, which needs")


_packs: dict[tuple[object, ...], LocalFile] = {}


def _packed(files: Mapping[str, Path | bytes]) -> LocalFile:
    """To list thousands of files anew would take most of a call's time."""
    known = _packs.get(key := tuple(files.items()))
    if known is None or known.has_changed():
        sources = {f"{FOLDER}/{name}": source for name, source in files.items()}
        known = _packs[key] = LocalFile(sources, trusts_times=True)
    return known


def import_fuel(uploads: Iterable[LocalFile]) -> int:
    """Return what a task may use to import these packages."""
    size = sum(entry.size for upload in uploads for entry in upload.entries if entry.path.endswith(".py"))
    return min(_FUEL_PER_SOURCE_BYTE * size, _MAX_IMPORT_FUEL)


@cache
def _runs_without_extensions(imported: tuple[str, ...]) -> bool:
    """Try a module, and the names from it, in a process that finds no extension but the standard library's."""
    command = [sys.executable, "-I", "-c", _PROBE, " ".join(imported), *map(str, sys.path)]
    try:
        probe = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=_PROBE_TIMEOUT_S, check=False
        )
    except OSError, subprocess.TimeoutExpired:
        return False
    return probe.returncode == 0


def _providers(top: str) -> Sequence[_Package]:
    """Return the distributions that have a top-level module, or else the module's own files."""
    if origin_of(top) == "installed":
        namesake = _distribution({"sklearn": "scikit-learn", "PIL": "pillow"}.get(top, top))
        if namesake is not None and top in namesake.modules:
            return [namesake]
        found = [package for name in _distributions().get(top, ()) if (package := _distribution(name)) is not None]
        if any(top in package.modules for package in found):
            return found
    files = _module_files(top)
    return [_package(top, files, ())]


@cache
def _distributions() -> Mapping[str, list[str]]:
    """This reads the record of every installed package, which takes long."""
    return metadata.packages_distributions()


def _module_files(top: str) -> dict[str, Path]:
    spec, files = spec_of(top), {}
    if spec is not None and spec.submodule_search_locations is None and spec.origin:
        files[Path(spec.origin).name] = Path(spec.origin)
    for folder in map(Path, (spec and spec.submodule_search_locations) or ()):
        inside = (path.relative_to(folder) for path in sorted(folder.rglob("*")) if path.is_file())
        visible = (path for path in inside if not any(name.startswith(".") for name in path.parts))
        files |= {f"{top}/{path.as_posix()}": folder / path for path in visible}
    return files


_installed: dict[str, _Package] = {}


def _distribution(name: str) -> _Package | None:
    """Return None for one that is not installed. That is not remembered: in a notebook, `pip install` comes next."""
    if name not in _installed:
        try:
            found = metadata.distribution(name)
        except metadata.PackageNotFoundError:
            return None
        if found.name.lower() in _ALWAYS_NATIVE and (record := found.read_text("RECORD")):
            modules = tuple(re.findall(r"^(\w+)/__init__\.py,", record, re.MULTILINE))
            return _installed.setdefault(
                name, _Package(found.name, modules, {}, _requirements(name, ""), True, found.version)
            )
        listed = (path for path in found.files or () if path.parts[0] != ".." and not path.is_absolute())
        files = {path.as_posix(): Path(str(found.locate_file(path))) for path in listed}
        if not any(path.endswith(".py") and not path.startswith("__editable__") for path in files):
            for top in (found.read_text("top_level.txt") or re.sub(r"\W", "_", name)).split():  # editable, or Debian's
                files |= _module_files(top)
        _installed[name] = _package(found.name, files, _requirements(name, ""))._replace(version=found.version)
    return _installed[name]


def _requirements(name: str, extra: str) -> tuple[str, ...]:
    required = map(Requirement, metadata.requires(name) or ())
    on_a_server = {"extra": extra, "os_name": "posix", "sys_platform": "linux", "platform_system": "Linux"}
    return tuple(each.name for each in required if each.marker is None or each.marker.evaluate(on_a_server))


def _package(name: str, files: Mapping[str, Path], requires: tuple[str, ...]) -> _Package:
    code = (path for path in files if path.endswith((".py", *_BINARY)))
    modules = dict.fromkeys(top for path in code if (top := re.split(r"[/.]", path)[0]).isidentifier())
    has_extensions = any(path.endswith(_BINARY) for path in files)
    kept = {
        inside: path
        for inside, path in sorted(files.items())
        if not inside.endswith((".pyc", ".pyi", ".pth", "/RECORD", "/direct_url.json", *_BINARY)) and path.is_file()
    }
    # The module that is named like the package comes first, because it stands for the package in `_add`.
    namesake = name.lower().replace("-", "_")
    ordered = tuple(sorted(modules, key=lambda top: top != namesake))
    return _Package(name, ordered, {**kept, **_STAND_INS.get(namesake, {})}, requires, has_extensions)
