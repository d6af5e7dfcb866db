"""The gateway judges a script's first imports, and leaves its syntax to the servers."""

import io
import zipfile

import pytest

from edgora.gateway.scripts import read_script
from edgora.gateway.scripts.imports import check_imports
from edgora.wire.errors import Refused
from edgora.wire.tasks.environments import Environment
from support.platforms.gateways import gateway


def packed(**sources):
    with zipfile.ZipFile(file := io.BytesIO(), "w") as archive:
        for name, source in sources.items():
            archive.writestr(f"{name}.py", source)
    return file.getvalue()


def test_the_syntax_is_left_to_the_run():
    with gateway(["http://127.0.0.1:1"]) as http:
        for source in ("x = t'{1}'", "print 'hello'", "(" * 500, packed(__main__="print 1")):
            assert http.put("/v1/programs/a.py", content=source).status_code == 201, source


def test_the_fix_names_an_environment_that_has_all_the_imports(tmp_path):
    (tmp_path / "a.py").write_text('"""Fits."""\nimport numpy as np\nfrom sklearn.svm import SVC')
    script = read_script(tmp_path / "a.py")
    small, large = (
        Environment("small", "", {"numpy": "2"}),
        Environment("large", "", {"numpy": "2", "scikit-learn": "1"}),
    )
    for runtime in ("sandbox", "small"):
        with pytest.raises(Refused) as refused:
            check_imports(script, [], runtime, [small, large])
        assert "runtime=large" in refused.value.fix
    for runtime in ("native", "large", "own"):
        check_imports(script, [], runtime, [small, large, Environment("own", "", {"anything": "1"})])
