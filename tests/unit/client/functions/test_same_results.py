"""A function gives in the servers' sandbox what it gives at home, or it is refused.

tests/virtual/test_functions.py runs the scripts of `comparisons` through the client.
"""

import re

import numpy as np
import pytest

from edgora import Refused
from edgora.client.functions.calls import Function, single_call
from edgora.compute.limits import Limits
from edgora.compute.sandbox import Sandbox
from edgora.wire.tasks.inputs import ProgramOutput
from edgora.wire.tasks.module import module_digest
from edgora.wire.tasks.runtimes import PYTHON, PYTHON_PAGES
from support.runtimes.python_runtime import INSTALL_S, python_offered
from unit.client.functions.comparisons import REFUSED
from unit.client.functions.native import Held, content
from unit.client.functions.scripts import users_scripts

pytestmark = pytest.mark.timeout(INSTALL_S)


@pytest.fixture(scope="module")
def served():
    def serves(batch):
        files = [Held(content(file)) for file in batch.program.files]
        plaintext, limits = (
            batch.program.plaintext([bytes(32)] * len(files)),
            Limits(10**11, PYTHON_PAGES + 2048, 2**22, 3_600_000),
        )
        result = sandbox.run(None, plaintext, limits, digest=module_digest(b""), runtime=PYTHON, files=files)
        assert not result.code, result.log
        return batch.read(ProgramOutput.unpack(result.output).stdout)

    with python_offered():
        sandbox = Sandbox()
        yield serves


@pytest.fixture
def script(tmp_path):
    with users_scripts(tmp_path) as runs:
        yield runs


def as_items(function, calls):
    captured = Function(function)
    return captured.batch([captured.encode(args) for args in calls])


@pytest.mark.parametrize("words", REFUSED)
def test_what_would_give_another_result_is_refused(served, script, words):
    user = script(REFUSED[words])
    with pytest.raises(Refused, match=re.escape(words)):
        served(single_call(user.f, user.ARGS, {}))[0].unwrap()
    with pytest.raises(Refused, match=re.escape(words)):
        served(as_items(user.f, [user.ARGS]))[0].unwrap()


@pytest.mark.parametrize("words", [words for words in REFUSED if "not sent" in words])
def test_a_folder_that_is_sent_is_found(served, script, words):
    user = script(REFUSED[words])
    assert served(single_call(user.f, user.ARGS, {"files": ["data"]}))[0].unwrap() == user.f(*user.ARGS)


@pytest.mark.parametrize("source", ["random.Random(1).random", "itertools.count().__next__"])
def test_a_generator_goes_with_one_call_but_not_with_a_map(served, script, source):
    user = script(f"import itertools, random\ndraw = {source}\ndef f(): return draw()")
    with pytest.raises(Refused, match=r"the variable draw of f .* the same values in each task"):
        Function(user.f)
    assert served(single_call(user.f, (), {}))[0].unwrap() == user.f()


def test_a_call_that_is_made_again_is_the_same_work_with_other_seeds(script):
    user = script("import random\ndef f(): return random.random()")
    one, other = (single_call(user.f, (), {}).program for _ in range(2))
    assert one.fingerprint() == other.fingerprint()
    assert one.seeds != other.seeds


@pytest.mark.parametrize(
    ("part", "change"),
    [
        ("[[0]]", "part[0][0] = n"),
        ("{'a'}", "part.clear(); part.add(str(n))"),
        ("numpy.zeros(1, 'M8[s]')", "part[0] = n"),
    ],
)
def test_a_variable_that_changes_between_items_is_sent_as_it_is_then(served, script, part, change):
    user = script(
        f"import numpy\nclass Box: pass\nBOX = Box()\npart = BOX.part = {part}\ndef f(box): return BOX and box.part\n"
        f"def calls():\n    for n in range(3): {change}; yield BOX,"
    )
    there = [repr(outcome.unwrap()) for outcome in served(as_items(user.f, user.calls()))]
    assert there == [repr(user.f(*args)) for args in user.calls()]


@pytest.mark.parametrize(
    "text",
    [
        "def f(row): return hasattr(row, 'keys') and len(row['KEY']) > helpers.N",
        "def f(text): 'Needs no KEY.'; return eval(text, {})",
        "def f(x, settings: Settings = None): return type(x), x.type",
    ],
)
def test_what_a_function_does_not_read_stays_at_home(script, text):
    script("KEY, N = 'hunter2', 1", "helpers")
    user = script(f"import helpers\nKEY = helpers.KEY\nclass Settings: key = KEY\n{text}")
    assert b"hunter2" not in Function(user.f).batch([]).program.plaintext()


def test_of_a_module_goes_what_is_read_of_it(served, script):
    script("SIZE, DEPTH = 3, 4\ndef clean(text): return text.strip()\ndef loads(): import subprocess", "helpers")
    user = script(
        "import helpers, json\ndef f(): return json.loads(helpers.clean(' 1 '))\n"
        "def g(name): return getattr(helpers, name or 'SIZE', 0)"
    )
    assert served(single_call(user.f, (), {}))[0].unwrap() == 1
    named, absent, unseen = served(as_items(user.g, [("",), ("WIDTH",), ("DEPTH",)]))
    assert (named.value, absent.value, "DEPTH was not sent" in str(unseen.error)) == (3, 0, True)


@pytest.mark.parametrize(
    "body",
    ["a[a == 144] = 0", "a[a != 5] = 0", "a[True] = 0", "a[::2][0] = 0", "a.dtype == 'int64'", "bool(a)", "a[False]"],
)
def test_an_array_does_not_guess_what_numpy_would_do(served, script, body):
    (outcome,) = served(single_call(script(f"def f(a): {body}").f, (np.array([5, 144, 7]),), {}))
    assert re.search("without numpy|ambiguous", str(outcome.error))
