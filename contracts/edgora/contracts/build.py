"""Rebuild the committed artifacts from the Solidity sources: `python -m edgora.contracts.build [--check]`.

The compiler is called through py-solc-x. `find_solc` takes the first of these that is available: $EDGORA_SOLC, a
version that solcx has installed, the wrapper around npm's WASM build of solc, a download by solcx. All of them produce
identical bytes. The build works only in a source checkout.
"""

import argparse
import os
import sys
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

import msgspec

from edgora.contracts import Artifact, paper_trading, regions, settlement
from edgora.contracts.javascript import TABLE, table_text
from edgora.contracts.sources import (
    ARTIFACTS,
    ROOT,
    SETTINGS,
    SOLC_VERSION,
    SOURCES,
    imported_sources,
    sources_hash,
    stale_contracts,
)
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused

__all__ = ["SOLC_VERSION", "artifact_text", "compile_sources", "find_solc", "main", "read_sources", "rebuild"]

_NODE_MODULES = ROOT.parent / "node_modules"


def find_solc() -> Path:
    """Return the path of solc. If there is none, raise a RuntimeError that lists the ways to get one."""
    try:
        import solcx
    except ModuleNotFoundError:
        raise RuntimeError("building contracts needs py-solc-x: install edgora[dev]") from None
    if configured := os.environ.get("EDGORA_SOLC"):
        return Path(configured)
    if SOLC_VERSION in {str(version) for version in solcx.get_installed_solc_versions()}:
        return Path(solcx.install.get_executable(SOLC_VERSION))
    npm_wrapper = ROOT / "tools" / "solc"
    if (_NODE_MODULES / "solc").is_dir() and npm_wrapper.exists():
        return npm_wrapper
    try:
        solcx.install_solc(SOLC_VERSION)
    except Exception as error:
        message = f"no solc {SOLC_VERSION}: set EDGORA_SOLC, or run `npm ci`, or let solcx download it"
        raise RuntimeError(message) from error
    return Path(solcx.install.get_executable(SOLC_VERSION))


def read_sources() -> dict[str, str]:
    """Return the text of each source by its solc source name: all of src/ and the library files that it imports."""
    names = [path.relative_to(ROOT).as_posix() for path in ROOT.glob("src/**/*.sol")]
    if not names:
        raise RuntimeError(f"no sources under {ROOT}: the artifacts are built in a source checkout")
    return imported_sources(names, _NODE_MODULES)


def compile_sources(sources: Mapping[str, str], settings: Mapping[str, object] = SETTINGS) -> dict[str, Any]:
    """Compile `sources` and return solc's standard JSON output. Raises RuntimeError with solc's message on failure."""
    solc = find_solc()  # it says what to install if the import would fail
    import solcx

    request = {
        "language": "Solidity",
        "sources": {name: {"content": text} for name, text in sources.items()},
        "settings": dict(settings),
    }
    try:
        output: dict[str, Any] = solcx.compile_standard(request, solc_binary=solc)
    except solcx.exceptions.SolcError as error:
        raise RuntimeError(error.message) from error
    return output


def _storage_rows(layout: Mapping[str, Any]) -> list[dict[str, object]]:
    """Flatten solc's storage layout, without AST ids: one row per variable, followed by rows for its struct members."""
    rows: list[dict[str, object]] = []
    types = layout["types"]
    for variable in layout["storage"]:
        type_info = types[variable["type"]]
        rows.append({"slot": int(variable["slot"]), "name": variable["label"], "type": type_info["label"]})
        while "value" in type_info:  # a mapping: descend to the type of its values
            type_info = types[type_info["value"]]
        for member in type_info.get("members", ()):
            width = int(types[member["type"]]["numberOfBytes"])
            rows.append(
                {
                    "name": f"{variable['label']}.{member['label']}",
                    "word": int(member["slot"]),  # the slot, counted from the start of the struct
                    "octet": member["offset"],  # the byte offset within that slot
                    "octets": width,
                }
            )
    return rows


def _immutable_names(output: Mapping[str, Any]) -> dict[str, str]:
    """Return the name of each immutable variable in solc's output, by its AST id."""
    names: dict[str, str] = {}

    def walk(node: object) -> None:
        if isinstance(node, dict):
            if node.get("nodeType") == "VariableDeclaration" and node.get("mutability") == "immutable":
                names[str(node["id"])] = node["name"]
            for child in node.values():
                walk(child)
        elif isinstance(node, list):
            for child in node:
                walk(child)

    for unit in output["sources"].values():
        walk(unit["ast"])
    return names


def artifact_text(
    output: Mapping[str, Any], source: str = "src/Settlement.sol", name: str = "Settlement", built_from: str = ""
) -> str:
    """Return one contract's artifact as it is committed: indented JSON with sorted keys."""
    compiled = output["contracts"][source][name]
    runtime = compiled["evm"]["deployedBytecode"]
    names = _immutable_names(output)
    code = runtime["object"]
    fields = {
        "name": name,
        "compiler": f"solc {SOLC_VERSION}, via-IR, optimizer runs 200, shanghai, no metadata",
        "abi": compiled["abi"],
        "bytecode": compiled["evm"]["bytecode"]["object"],
        "runtime": code,
        "runtimeHash": keccak(bytes.fromhex(code)).hex(),
        "immutables": {
            names[ast_id]: sorted(reference["start"] for reference in references)
            for ast_id, references in sorted(runtime["immutableReferences"].items(), key=lambda item: names[item[0]])
        },
        "sourcesHash": built_from,
        "storage": _storage_rows(compiled["storageLayout"]),
    }
    return msgspec.json.format(msgspec.json.encode(fields, order="deterministic"), indent=1).decode() + "\n"


def build(names: Collection[str] = tuple(SOURCES)) -> dict[str, str]:
    """Compile these contracts, by default all, and return the text of each artifact by file name."""
    hashes = {name: sources_hash(name) for name in names}  # first, so that an edit meanwhile leaves them stale
    compiled = compile_sources(imported_sources([SOURCES[name] for name in names], _NODE_MODULES))
    return {f"{name}.json": artifact_text(compiled, SOURCES[name], name, hashes[name]) for name in names}


def rebuild(names: Collection[str]) -> None:
    """Compile these contracts and write their artifacts. Raises Refused, with solc's message if it has one."""
    try:
        for file, text in build(names).items():
            (ARTIFACTS / file).write_text(text, "utf-8")
    except (RuntimeError, OSError) as error:
        detail = f"the artifacts of {', '.join(names)} are stale, and cannot be built: {error}"
        raise Refused(detail, field="contracts", fix="correct that, and run `make gas`") from None
    _refresh_table(check=False)


def _refresh_table(*, check: bool) -> bool:
    """Load the artifacts anew. Return whether the JavaScript client's table differed; write it unless `check`."""
    for loader in (settlement, regions, paper_trading):
        loader.cache_clear()
    if not TABLE.exists() or TABLE.read_text("utf-8") == table_text():
        return False
    if not check:
        TABLE.write_text(table_text(), "utf-8")
    return True


def main(arguments: list[str] | None = None) -> int:
    """Write the artifacts. With `--check`, only name the files that differ, and return 1 if there are any."""
    parser = argparse.ArgumentParser(prog="python -m edgora.contracts.build", description="Build contract artifacts.")
    parser.add_argument("--check", action="store_true", help="write nothing; exit 1 if a committed artifact differs")
    parser.add_argument("--stale", action="store_true", help="compile only the contracts whose sources have changed")
    options = parser.parse_args(arguments)
    check, names = options.check, stale_contracts() if options.stale else list(SOURCES)
    differing = 0
    for name, text in build(names).items() if names else ():
        path = ARTIFACTS / name
        Artifact.from_json(text)  # raises if the artifact could not be loaded
        if path.exists() and path.read_text("utf-8") == text:
            continue
        differing += 1
        if check:
            sys.stderr.write(f"{path.name}: differs from what its sources give; run python -m edgora.contracts.build\n")
        else:
            path.write_text(text, "utf-8")
            sys.stderr.write(f"{path.name}: written\n")
    if check and differing:
        return 1
    is_table_stale = _refresh_table(check=check)
    if is_table_stale:
        sys.stderr.write(f"{TABLE.name}: {'differs; run python -m edgora.contracts.build' if check else 'written'}\n")
    return 1 if check and is_table_stale else 0


if __name__ == "__main__":
    raise SystemExit(main())
