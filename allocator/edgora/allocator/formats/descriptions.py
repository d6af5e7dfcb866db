"""The docstrings of a class's fields, with which `/docs` explains instances and settings."""

import ast
import inspect
import textwrap
from functools import cache
from itertools import pairwise


def field_descriptions(kind: type) -> dict[str, str]:
    """Return the docstrings by field. A class that has no source lists others in its attribute `described_by`."""
    sources = (*getattr(kind, "described_by", ()), *reversed(kind.__mro__))
    return {name: text for source in sources for name, text in _docstrings(source).items()}


@cache
def _docstrings(kind: type) -> dict[str, str]:
    if "described_by" in vars(kind):
        return {}
    try:
        [definition] = ast.parse(textwrap.dedent(inspect.getsource(kind))).body
    except OSError, TypeError, SyntaxError:  # it is built in, or was made while the program ran
        return {}
    found = {}
    for statements in pairwise(getattr(definition, "body", ())):
        match statements:
            case ast.AnnAssign(ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                found[name] = inspect.cleandoc(text)
    return found
