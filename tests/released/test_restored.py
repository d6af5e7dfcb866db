"""What release 398c6e2 offered either gives the values that it gave, or names its replacement."""

import importlib
import json
import pkgutil
import re
import sys
from importlib.util import find_spec

import pytest

from edgora.compat import withdrawn
from edgora.wire.errors import Refused
from released import missing
from released.program_398c6e2 import PARTS, VALUES, flattened
from released.signatures import difference

PATHS = [(module, path) for module in withdrawn.NAMES for path in withdrawn.paths(module)]


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[pytest.mark.slow] * name.startswith("torch")) for name in PARTS]
)
def test_a_program_of_the_first_release_sees_the_same_values(name):
    if name.startswith("torch"):
        pytest.importorskip("torch", reason="make test-slow installs torch")
    released = json.loads(VALUES.read_text())[name]
    assert flattened(PARTS[name]()) == [
        pytest.approx(value, rel=1e-4, abs=1e-5) if isinstance(value, float) else value for value in released
    ]


def test_trainable_refuses_where_torch_is_missing(monkeypatch):
    from edgora.allocator.privacy.problem import trainable

    monkeypatch.setitem(sys.modules, "torch", None)
    with pytest.raises(Refused, match="DRLO trains with torch") as refused:
        trainable(("numpy", "torch"), "DRLO", "algo")
    assert (refused.value.field, "[torch]" in refused.value.fix) == ("algo", True)


@pytest.mark.slow
def test_a_goal_is_measured_with_a_learner_and_its_options(monkeypatch):
    from edgora.allocator.privacy.rlo import Rlo
    from edgora.lab.goals import privacy

    monkeypatch.setattr(privacy, "SEEDS", (0,))
    [idle], [learning] = (privacy.one_miner(Rlo(alpha, slots=300), "RLO", 0.5, None, str) for alpha in (0.0, 0.5))
    assert (learning.goal, learning.limit) == ("N=1 RLO", 0.5)
    assert learning.value > idle.value


# ---- what stays withdrawn


def test_all_that_is_gone_has_a_replacement():
    gone = {name for name in missing.WITHDRAWN if not name.endswith("()")}
    named = {*withdrawn.MODULES, *(f"{module}:{path}" for module, path in PATHS)}
    # Another module has taken the name of each of these two.
    assert gone - named == {"edgora.allocator.allocd.child", "edgora.allocator.mta.selection"}
    assert {name.partition(":")[0] for name in named - gone} == {"edgora.allocator.allocd.child"}


def test_each_replacement_exists():
    replacements = {*withdrawn.MODULES.values(), *(new for names in withdrawn.NAMES.values() for new in names.values())}
    places = [replacement.partition(":") for replacement in replacements]
    assert [p for p in places if difference(importlib.import_module(p[0]), p[2] or "__name__", None)] == []


@pytest.mark.parametrize("module", withdrawn.MODULES)
def test_a_withdrawn_module_names_its_replacement(module):
    package, _, name = module.rpartition(".")
    assert find_spec(module)
    for statement in (f"import {module}", f"from {package} import {name}", f"from {module} import anything"):
        with pytest.raises(ImportError, match=re.escape(withdrawn.MODULES[module].replace(":", "."))):
            exec(statement, {})


def test_a_withdrawn_name_or_member_names_its_replacement():
    for module, path in PATHS:
        with pytest.raises(AttributeError, match=re.escape(withdrawn.sentence(module, path))):
            pkgutil.resolve_name(f"{module}:{path}")
        if "." not in path:
            with pytest.raises(ImportError, match=re.escape(withdrawn.sentence(module, path))):
                exec(f"from {module} import {path}", {})


def test_the_error_of_a_withdrawn_name_reads_well():
    from edgora.allocator.dpe.listing import Valued

    with pytest.raises(ImportError, match=r"service\.Parts .* is gone: use edgora\.node\.view\.member\.Member$"):
        from edgora.node.service import Parts  # noqa: F401
    assert getattr(Valued(None, 1.0, 2.0), "moves", "absent") == "absent"
