"""Reads the names that the manual shows: those that docs/reference lists, and those that its programs import."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
FOLDER = ROOT / "docs/reference"
_ROW = re.compile(r"^\| `([^`(]+)", re.MULTILINE)
_ONLY_RETURNED = {"Model": "edgora.client.models.blocking", "Vectors": "edgora.client.models.ready"}
_COPIED = ("allocator/edgora/allocator/baas/dqn_torch.py", "allocator/edgora/allocator/privacy/drlo_torch.py")
"""policies.md tells users to copy these."""
_PROGRAMS = ("README.md", "docs/**/*.md", "examples/**/*.py", "policies/*.py", *_COPIED)
_IMPORT = re.compile(r"^ *(?:import (edgora[\w.]*)|from (edgora[\w.]*) import (\([^)]*\)|[\w, ]+))", re.MULTILINE)


def _sections(text, heading):
    _, *parts = re.split(rf"^{heading} (.+)$", text, flags=re.MULTILINE)
    return dict(zip(parts[::2], parts[1::2], strict=True))


def _by_module():
    return "".join((FOLDER / page).read_text() for page in ("allocator_api.md", "sdk_tools.md"))


def python_names():
    """For each module, its listed names, each with its listed members."""
    import edgora

    sdk = _sections((FOLDER / "sdk.md").read_text(), "##")
    listed = {"edgora": {name: set(_ROW.findall(sdk.get(name, ""))) for name in edgora.__all__}}
    methods = set(_sections(sdk["Client"], "###"))
    listed["edgora"] |= {"Client": methods, "AsyncClient": methods - {"executor", "close"} | {"aclose"}}
    listed["edgora"]["EdgoraError"] = {"detail", "field", "fix"}
    listed |= {module: {name: set(_ROW.findall(sdk[name]))} for name, module in _ONLY_RETURNED.items()}
    for module, text in _sections(_by_module(), "##").items():
        listed[module] = {name: set(_ROW.findall(body)) for name, body in _sections(text, "###").items()}
    testing = _sections((FOLDER / "testing_api.md").read_text(), "##")
    listed["edgora.testing"] = {name: set(_ROW.findall(body)) for name, body in testing.items()}
    return listed


def programs():
    """The text of each page and program that users take code from."""
    return [path.read_text() for pattern in _PROGRAMS for path in sorted(ROOT.glob(pattern))]


def imports(program):
    """Yield each module of ours that a program imports, with the names that it takes from there."""
    for whole, module, names in _IMPORT.findall(program):
        yield whole or module, re.findall(r"(\w+)(?: as \w+)?", names)


def is_made_by_programs(name, members, signature):
    """Whether the pages give the constructor of a class: as a signature, as its fields, or in its description."""
    pages = (FOLDER / "sdk.md").read_text() + (FOLDER / "testing_api.md").read_text() + _by_module()
    takes_fields = {word.rstrip("=") for word in signature.split()} - {"*", "/"} <= members
    return takes_fields or name.endswith("Client") or f"```python\n{name}(" in pages


def keys():
    """The scenario's keys and the variables by their headings, and the names of all reasons."""
    settings = _sections((FOLDER / "configuration.md").read_text(), "#+")
    found = {f"configuration: {heading}": set(_ROW.findall(text)) for heading, text in settings.items()}
    found["reasons"] = set(_ROW.findall((FOLDER / "reasons.md").read_text()))
    return {heading: names for heading, names in found.items() if names}
