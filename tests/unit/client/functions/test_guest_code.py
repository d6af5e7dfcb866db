"""The guest travels without its comments and docstrings."""

import ast
import pkgutil
import zlib

import pytest

from edgora.client.functions import guest
from edgora.client.programs.guest_code import part, source_of


@pytest.mark.parametrize("name", [module.name for module in pkgutil.iter_modules(guest.__path__)])
def test_nothing_but_prose_is_left_out(name):
    whole = ast.parse(source_of(name))
    for node in ast.walk(whole):
        match node:
            case ast.Expr(ast.Constant(str()) as docstring):
                docstring.value = ""
    assert ast.dump(ast.parse(zlib.decompress(part(name, is_native=True)[0]))) == ast.dump(whole)
