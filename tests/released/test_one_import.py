"""`edgora` exports what a user's program needs: loaded at the first use, and known to type checkers."""

import ast
import importlib
import re
import subprocess
import sys
from pathlib import Path

import pytest

import edgora
from released.reference import ROOT


def test_a_name_is_what_type_checkers_are_told():
    tree = ast.parse(Path(edgora.__file__).read_text())
    [typed] = [
        node.body for node in tree.body if isinstance(node, ast.If) and "TYPE_CHECKING" in ast.unparse(node.test)
    ]
    told = {
        name.name: getattr(importlib.import_module(line.module), name.name) for line in typed for name in line.names
    }
    assert {name: getattr(edgora, name) for name in edgora.__all__} == told
    assert set(told) <= set(dir(edgora))


def test_a_misspelt_name_is_refused():
    with pytest.raises(ImportError, match="Ordre"):
        from edgora import Ordre  # noqa: F401


def test_an_error_is_imported_without_the_client():
    program = """
import sys
import edgora
ours = {name for name in sys.modules if name.startswith(("edgora.", "joblib"))}
assert ours == {"edgora.foundation", "edgora.foundation.lazy_exports"}
from edgora import Refused
assert not {"edgora.client", "httpx2", "msgspec"} & sys.modules.keys()
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_the_first_examples_need_no_other_import():
    imports = re.findall(r"^(?:from|import) (edgora\S*)", (ROOT / "docs/first_task.md").read_text(), re.MULTILINE)
    assert set(imports) == {"edgora"}


@pytest.mark.slow
@pytest.mark.parametrize("imports", ["edgora, joblib", "joblib, edgora"])
def test_importing_edgora_adds_the_backend_to_joblib(imports):
    program = f"""
import importlib.machinery, {imports}
with joblib.parallel_config(backend="edgora") as config:
    assert type(config["backend"]).__module__ == "edgora.client.joblib_backend"
assert isinstance(joblib.parallel.__loader__, importlib.machinery.SourceFileLoader)
"""
    subprocess.run([sys.executable, "-c", program], check=True)
