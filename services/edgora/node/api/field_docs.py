"""Puts the docstrings of the fields in `wire.rest` into the OpenAPI document.

Pydantic's `use_attribute_docstrings` would read the sources at every start of a node. This waits for the first reader.
"""

import ast
import inspect
import pkgutil
import re
from collections.abc import Mapping
from functools import cache
from itertools import pairwise
from typing import Any

from edgora.wire import rest

_TWIN = re.compile(r"`(wire[\w.]+)\.(\w+)` in JSON")
"""A class whose docstring begins so also has the descriptions of the class that it names."""


def describe_fields(schemas: Mapping[str, Any]) -> None:
    """Add a description to each property that has a docstring. `schemas` are by the name of their class."""
    for module in pkgutil.iter_modules(rest.__path__, f"{rest.__name__}."):
        for name, texts in _docstrings(module.name).items():
            for field, schema in schemas.get(name, {}).get("properties", {}).items():
                if field in texts:
                    schema["description"] = texts[field]


@cache
def _docstrings(module: str) -> dict[str, dict[str, str]]:
    """Return them by class and field."""
    found = {}
    for node in ast.parse(inspect.getsource(pkgutil.resolve_name(module))).body:
        if isinstance(node, ast.ClassDef):
            twin = _TWIN.match(ast.get_docstring(node) or "")
            texts = found[node.name] = dict(_docstrings(f"edgora.{twin[1]}")[twin[2]] if twin else {})
            for statements in pairwise(node.body):
                match statements:
                    case ast.AnnAssign(ast.Name(field)), ast.Expr(ast.Constant(str(text))):
                        texts[field] = inspect.cleandoc(text)
    return found
