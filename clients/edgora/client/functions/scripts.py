"""A Python script as a `Program`, with the modules and packages that it imports."""

import posixpath
from collections.abc import Iterable, Iterator, Mapping
from contextlib import nullcontext
from functools import partial
from itertools import accumulate
from pathlib import Path
from typing import Any

from edgora.client.files import LocalFile
from edgora.client.functions.imports import Import, NeedsNative, Uses, check_import, not_installed, origin_of, uses_of
from edgora.client.functions.locales import locale_differences
from edgora.client.functions.packages import FOLDER, Packages, import_fuel
from edgora.client.programs.environments import NATIVE
from edgora.client.programs.program import NO_INPUT, Program, read_file
from edgora.foundation.quiet_parsing import parse_quietly
from edgora.wire.errors import Refused
from edgora.wire.tasks.runtimes import PYTHON

_MAX_SOURCE_BYTES = 2**24


def script_program(
    script: Path,
    stdin: Path | bytes = NO_INPUT,
    packages: Iterable[str] = (),
    env: Mapping[str, str] | None = None,
    **options: Any,
) -> Program:
    """Raises Refused if the script imports what cannot run. `options` are those of a `Program`."""
    named, cause = [packages] if isinstance(packages, str) else list(packages), ""
    env = env or {}
    find = partial(_own_modules, script, accepts_differences=bool(options.get("accept_differences")))
    try:
        modules = find(sent := Packages(named))
    except NeedsNative as need:
        modules, cause = find(sent := Packages(named, is_native=True)), need.detail
    if sent.modules:
        env = {**env, "PYTHONPATH": ":".join(filter(None, (env.get("PYTHONPATH"), f"/{FOLDER}")))}
    program = Program(script, stdin, env=env, runtime=PYTHON, **options)
    given = program.input()
    folder, taken = posixpath.dirname(given.argv[1]), {file.path for file in given.files}
    beside = {posixpath.normpath(posixpath.join(folder, name)): path for name, path in modules.items()}
    missing = {name: path for name, path in beside.items() if name not in taken}
    uploads = [*sent.uploads(), *([LocalFile.pack(missing)] if missing else [])]
    program.attach(uploads)
    program.start_fuel = import_fuel(uploads)
    if sent.is_native:
        program.run_natively(sent.wanted(NATIVE, cause))
    return program


def _own_modules(script: Path, packages: Packages, *, accepts_differences: bool) -> dict[str, Path]:
    """Return the files beside the script that it imports, by their relative paths. Add the rest to `packages`."""
    folder, found, pending = script.resolve().parent, dict[str, Path](), [script.resolve()]
    may_find_more = False
    for file in pending:
        try:
            tree = parse_quietly(read_file(file, _MAX_SOURCE_BYTES, "FILE"))
            uses = uses_of(tree, may_skip_functions=file is not pending[0])
        except SyntaxError, ValueError:  # it may be for the servers' newer Python, which has the last word
            continue
        except RecursionError, MemoryError:  # the second is how Python's parser reports a full stack
            raise Refused(f"{file} is nested too deeply for Python", field="FILE") from None
        libraries = {statement.module.partition(".")[0] for statement in uses.imports}
        for difference in () if accepts_differences else locale_differences(uses.mentions, libraries):
            raise difference.refusal(file.name, is_script=True)
        may_find_more |= any(path.startswith("sys.path") for path in uses.paths)
        for statement in uses.imports:
            if _is_beside(statement, folder):
                for path in _files_of(statement, folder, file):
                    if path not in pending:
                        found[path.relative_to(folder).as_posix()] = path
                        pending.append(path)
            elif not (may_find_more and origin_of(statement.module) == "missing"):
                with packages.optionally() if statement.is_optional else nullcontext():
                    _add_library(statement, uses, file.name, packages)
    return found


def _is_beside(statement: Import, folder: Path) -> bool:
    top = statement.module.partition(".")[0]
    if not top or (folder / f"{top}.py").is_file() or (folder / top / "__init__.py").is_file():
        return True
    return (folder / top).is_dir() and origin_of(top) in {"missing", "own"}  # a package without `__init__.py`


def _files_of(statement: Import, folder: Path, importer: Path) -> Iterator[Path]:
    name = statement.module.lstrip(".")
    levels = len(statement.module) - len(name)
    place = importer.parents[min(levels, len(importer.parents)) - 1] if levels else folder
    places = list(accumulate(filter(None, name.split(".")), Path.joinpath, initial=place))
    for each in (*places[1:], *(places[-1] / member for member in statement.names)):
        for path in (each / "__init__.py", each.with_suffix(".py")):
            if path.is_file() and path.is_relative_to(folder):
                yield path
                break


def _add_library(statement: Import, uses: Uses, user: str, packages: Packages) -> None:
    origin = origin_of(statement.module)
    if origin == "standard":
        check_import(statement, uses, user, is_native=packages.is_native)
        packages.add_data_of(statement.module, user)
    elif origin != "missing":
        packages.add_module(statement.module, user, statement.names)
    elif statement.module.partition(".")[0] not in packages.modules:
        raise not_installed(statement.module, user)
