"""What is sent: functions with all that they need, and refusals of what cannot run."""

import asyncio
import datetime as dt
import functools
import importlib
import os
import re
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from os import environ
from pathlib import Path
from random import random
from types import SimpleNamespace

import numpy as np
import pytest

from edgora import Refused
from edgora.client.functions.calls import Function, single_call
from edgora.client.functions.guest.calls import OUT_OF_MEMORY
from edgora.client.programs import guest_code
from edgora.wire.market.transactions import ResultCode
from unit.client.functions import specimens
from unit.client.functions.native import call, outcomes, run

CASES = {name: case for name, case in vars(specimens).items() if name.startswith("case_")}


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Writes modules of the user's own, and imports the first."""
    monkeypatch.syspath_prepend(tmp_path)
    before = set(sys.modules)

    def write(files):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(exist_ok=True, parents=True)
            (tmp_path / name).write_bytes(text if isinstance(text, bytes) else text.encode())
        importlib.invalidate_caches()
        return importlib.import_module(next(iter(files)).removesuffix(".py").replace("/", "."))

    yield write
    for name in set(sys.modules) - before:
        if str(tmp_path) in repr(sys.modules[name]):
            del sys.modules[name]


def test_functions_give_what_they_give_at_home() -> None:
    expected = {name: case() for name, case in CASES.items()}
    assert call(lambda: {name: case() for name, case in CASES.items()}) == expected


def test_functions_and_classes_may_be_arguments() -> None:
    results = outcomes(lambda case: case(), [(case,) for case in CASES.values()])
    assert [result.unwrap() for result in results] == [case() for case in CASES.values()]


def test_a_class_that_only_the_items_have_is_sent_once() -> None:
    @dataclass
    class Order:
        count: int

    function = Function(lambda order: order)
    items = [function.encode((Order(count),)) for count in range(3)]
    assert all(b"Order" not in item for item in items)
    assert [outcome.value for outcome in outcomes(lambda order: order, [(Order(1),), (2,)])] == [Order(1), 2]


def test_the_demos_function_can_be_sent() -> None:
    from edgora.lab.demo import collatz

    assert call(collatz, 27) == 111


def test_a_function_may_call_c_code_that_imports() -> None:
    def reformat(text):
        day = dt.datetime.strptime(f"{text} +0000", "%Y-%m-%d %z")
        return re.compile(r"(\d+)$").sub(r"[\1]", day.strftime("%d.%m.%Y"))

    assert call(reformat, "2024-03-01") == "01.03.[2024]"


def test_a_memory_error_fails_the_task_so_that_any_engine_certifies_it_and_the_answers_stay() -> None:
    function = Function(lambda size: len(bytes(size)))
    batch = function.batch([function.encode((size,)) for size in (2**62, 3)])
    stdout = run(batch.program, status=OUT_OF_MEMORY)
    delivery = SimpleNamespace(executor=0, has_differed=False, doubted_prints=())
    for code in (ResultCode.MEMORY, ResultCode.TRAP):
        failed, other = batch.outcomes(
            SimpleNamespace(
                code=code, exit_status=OUT_OF_MEMORY, stdout=stdout, stderr=b"", files={}, delivery=delivery
            )
        )
        assert (type(failed.error), other.value) == (MemoryError, 3)


def test_an_async_function_is_awaited() -> None:
    async def both(n):
        return await asyncio.gather(asyncio.sleep(0, n), asyncio.sleep(0, -n))

    assert call(both, 1) == [1, -1]


def test_the_users_modules_come_along_without_their_top_level_code(project) -> None:
    main = project(
        {
            "shop/main.py": "import numpy, shop.tax\nfrom . import prices\n"
            "def total(item):\n    from .late import FEE\n    return prices.of(item) * shop.tax.RATE + FEE\n",
            "shop/__init__.py": "",
            "shop/prices.py": "import socket\nTABLE = {'tea': 5}\ndef of(item): return TABLE[item]\n",
            "shop/tax.py": "RATE = 2\n",
            "shop/late.py": "FEE = 1\n",
        }
    )
    assert call(main.total, "tea") == 11


def test_files_as_editors_save_them(project) -> None:
    windows = project({"windows.py": "\ufeffif True:\r\n\tdef f():\r\n\t\treturn 'é'\r\ng = 'ü', lambda: 'ß'"})
    latin = project({"latin.py": b"# coding: latin-1\n\x0c\nclass A:\n def __f(self): return '\xe9'\n g = __f\n"})
    assert call(lambda: (windows.f(), windows.g[1](), latin.A().g())) == ("é", "ß", "é")


def test_a_file_that_changed_after_its_import_is_refused(project, tmp_path) -> None:
    module = project({"edited.py": "def f(x):\n    return x + 1\ndef g():\n    return 7\n"})
    (tmp_path / "edited.py").write_text("\n\ndef f(x):\n    return x - 1\ndef g():\n    return 7\n")
    with pytest.raises(Refused, match=r"edited\.py has changed since f"):
        Function(module.f)
    assert call(module.g) == 7


def test_a_call_sees_the_present_value_of_a_constant(monkeypatch) -> None:
    before = Function(specimens.case_helpers_and_constants).fingerprint
    monkeypatch.setattr(specimens, "LIMIT", 3)
    assert Function(specimens.case_helpers_and_constants).fingerprint != before
    assert call(specimens.case_helpers_and_constants)[0] == [0, 2]


def test_the_callers_environment_and_random_state_stay_at_home(monkeypatch) -> None:
    monkeypatch.setenv("API_TOKEN", "hunter2")
    function = lambda: (environ.get("API_TOKEN"), random())
    before = Function(function).fingerprint
    random()
    assert Function(function).fingerprint == before
    with pytest.raises(Refused, match="API_TOKEN, which is not sent") as raised:
        call(function)
    assert vars(raised.value)["value"][0] is None


@pytest.mark.slow
def test_another_process_makes_the_same_task() -> None:
    script = (
        "from edgora.client.functions.calls import Function\nimport attrs, specimens as s\n"
        "@attrs.frozen\nclass Key: x: int\n"
        "f = Function(lambda x: (s.case_helpers_and_constants, s.case_dataclasses, Key))\n"
        "print(f.batch([f.encode(({'a', 'b', 'c', 'd'}, s.Pair(1), frozenset(s.Colour), set(map(s.Point, 'abcd'))))]).program.fingerprint())"
    )
    envs = [os.environ | {"PYTHONHASHSEED": seed} for seed in "12"]
    here = Path(__file__).parent
    assert len({subprocess.check_output([sys.executable, "-c", script], cwd=here, env=env) for env in envs}) == 1


def test_a_large_constant_and_a_data_file_are_uploads(tmp_path) -> None:
    table, path = list(range(50_000)), tmp_path / "prices.csv"
    path.write_text("tea,5\n")
    function = lambda n: (table[n], Path("prices.csv").read_text())
    assert Function(function).batch([]).program.input_bytes > len(Function(function).batch([]).program.stdin) + 100_000
    assert call(function, 49_999, files=[path]) == (49_999, "tea,5\n")


def test_installed_packages_come_along() -> None:
    def parse(text):
        from packaging.version import Version

        return Version(text).release

    assert call(parse, "1.2") == (1, 2)
    assert call(lambda name: __import__(name).__name__, "idna", packages="idna") == "idna"


def test_a_package_of_the_users_own_can_be_sent_whole(project) -> None:
    project({"plugins/__init__.py": "", "plugins/a.py": "NAME = 'a'\n"})
    assert call(lambda name: importlib.import_module(f"plugins.{name}").NAME, "a", packages=["plugins"]) == "a"


def test_an_extension_that_only_makes_a_package_faster_is_left_out(project) -> None:
    init = "try:\n    from ._speedups import NAME\nexcept ImportError:\n    NAME = 'plain'\n"
    project({"quick/__init__.py": init, "quick/_speedups.so": b"", "quick/native.py": "from . import _speedups\n"})

    def needs_it():
        from quick import native

        return native

    assert call(lambda: importlib.import_module("quick").NAME, packages=["quick"]) == "plain"
    with pytest.raises(Refused, match="needs_it uses quick, which needs a C extension"):
        Function(needs_it, packages=["quick"])


def imports_numpy():
    import numpy.linalg

    return numpy.linalg


def imports_socket():
    from socket import create_connection

    return create_connection


def imports_threading():
    import threading as t

    return t.Lock(), t.Thread()


def imports_nothing_known():
    import no_such_module

    return no_such_module


def generator():
    yield 1


ROWS = generator()
namespace: dict = {}
exec("def made_by_exec(): return 'from a string'", namespace)


@pytest.mark.parametrize(
    ("function", "words"),
    [
        (imports_numpy, "imports_numpy uses numpy, which needs a C extension"),
        (lambda: np.zeros(3), "uses numpy, which needs a C extension"),
        (np.sqrt, "uses numpy"),
        (imports_socket, "socket.create_connection, but a task has no network"),
        (lambda: socket.socket(), "socket.socket, but a task has no network"),  # noqa: PLW0108 - read as a global
        (lambda: imports_threading, "imports_threading uses threading.Thread, but the sandbox has one thread"),
        (lambda: threading.Thread(target=print), "threading.Thread"),
        (lambda: ThreadPoolExecutor(2), "ThreadPoolExecutor, but the sandbox has one thread"),
        (lambda: os.system("ls"), "os.system, but a task cannot start a process"),
        (lambda: asyncio.to_thread(print), "asyncio.to_thread"),
        (imports_nothing_known, "no_such_module, which is not installed here"),
        (lambda: ROWS, "the variable ROWS of lambda cannot be sent"),
        (lambda: Function, "a task cannot start tasks"),
        (generator, "generator is a generator"),
        (namespace["made_by_exec"], "no source of made_by_exec"),
        (42, "not a function"),
    ],
)
def test_what_cannot_run_is_refused_by_name(function, words) -> None:
    with pytest.raises(Refused, match=words) as refusal:
        Function(function)
    assert refusal.value.fix


@pytest.mark.parametrize(
    ("name", "words"),
    [("numpy", "C extension"), ("no-such-package", "not installed"), ("idna<1", "is installed here"), ("a b", "name")],
)
def test_a_package_that_cannot_come_along_is_refused(name, words) -> None:
    with pytest.raises(Refused, match=words) as refusal:
        Function(abs, packages=[name])
    assert refusal.value.field == "packages"


def test_arguments_are_checked_before_a_task_is_made() -> None:
    def wait(seconds, unit="s"):
        return seconds, unit

    with pytest.raises(TypeError, match="seconds"):
        single_call(wait, (), {})
    with pytest.raises(Refused, match="an argument of wait cannot be sent"):
        single_call(wait, (generator(),), {})
    assert single_call(wait, (5,), {"seconds": 3, "unit": "ms"}).program.run_ms == 3000


def passing_on(function):
    return functools.wraps(function)(lambda *args, **kwargs: function(*args, **kwargs))  # noqa: PLW0108 - a wrapper


@dataclass
class Pause:
    seconds: int = 0


@pytest.mark.parametrize(
    ("function", "keyword"),
    [
        (lambda seconds: seconds, "seconds"),
        (lambda seed: seed, "seed"),
        (lambda **options: options, "outputs"),
        (dt.timedelta, "seconds"),
        (Pause, "seconds"),
        (functools.partial(Pause), "seconds"),
        (functools.cache(lambda deadline: deadline), "deadline"),
        (passing_on(lambda files: files), "files"),
    ],
)
def test_a_keyword_that_could_be_the_functions_too_is_refused_and_both_fixes_work(function, keyword) -> None:
    with pytest.raises(Refused, match=f"{keyword}= is an option of call") as refusal:
        single_call(function, (), {keyword: 3})
    assert f"partial(f, {keyword}=...)" in refusal.value.fix
    fixed, own = functools.partial(function, **{keyword: 3}), {keyword: () if keyword in {"files", "outputs"} else 5}
    single_call(fixed, (), own)
    single_call(lambda: function(), (), own)  # noqa: PLW0108 - the fix


def test_a_decorator_takes_no_keyword_that_its_function_refuses() -> None:
    for function in (passing_on(lambda x: x), functools.cache(lambda x: x)):
        assert single_call(function, (1,), {"seconds": 3}).program.run_ms == 3000


def test_a_batch_stops_when_it_has_used_enough() -> None:
    calls = [(1000,)] * 10
    assert len(outcomes(bytes, calls, stop_after_bytes=2500)) == 3
    assert len(outcomes(bytes, calls, stop_after_fuel=1)) == 1


@pytest.mark.parametrize("name", guest_code.COMPILED)
def test_the_bytecode_of_the_guest_is_that_of_its_source(name):
    assert guest_code.part(name, is_native=False)[2], "run `make artifacts`"
