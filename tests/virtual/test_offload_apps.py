"""Apps give the same results, identities, exceptions, logs, state and files with `offload` as without, over many packs."""

import asyncio
import decimal
import functools
import io
import logging
import os
import runpy
import sysconfig
import tempfile
import tomllib
import warnings
from contextlib import chdir, closing, contextmanager, nullcontext
from importlib.metadata import version
from itertools import islice
from pathlib import Path

import numpy as np
import pytest
from matplotlib.cbook import get_sample_data
from PIL import Image

from edgora.compute.runtimes.environments.lock import read_lock
from edgora.compute.runtimes.environments.service import Service
from support.plugins.sizes import sized
from support.runtimes.python_runtime import python_offered
from support.runtimes.science import MARKS
from virtual import Virtual
from virtual.phones import away, paid_in_vain, phone_on, warnings_in

pytestmark = MARKS
TABLE = tomllib.loads(Path(__file__).with_name("offload_apps.toml").read_text())
APPS = TABLE["light"] | sized({}, TABLE["tutorials"])
PACKAGES = "matplotlib numpy onnxruntime opencv-python-headless pandas pillow pyarrow scikit-learn scipy torch"
IMPORTS = "numpy cv2 torch" + sized("", " onnxruntime pandas sklearn.cluster sklearn.svm matplotlib.figure")


@pytest.fixture(scope="module")
def platform():
    """Its environment is our own libraries, because to install torch again would take minutes."""
    with python_offered(), tempfile.TemporaryDirectory() as folder, pytest.MonkeyPatch.context() as patch:
        pins = [f"{name}=={version(name)} --hash=sha256:{'0' * 64}" for name in PACKAGES.split()]
        (lock := Path(folder, "apps.lock")).write_text("\n".join([f"# import: {IMPORTS}", *pins]))
        patch.setenv("EDGORA_ENVIRONMENTS", f"{folder}/s")
        patch.setenv("ORT_DISABLE_TELEMETRY", "1")
        service = Service(read_lock(lock), Path(sysconfig.get_path("platlib")), Path(folder, "s"))
        with closing(service), Virtual() as running:
            market = running.simulated.ledger.market
            running.until(lambda: all(service.runtime in dict(market.terms(each).runtimes) for each in range(4)))
            yield running


def picture(number):
    with Image.open(get_sample_data("grace_hopper.jpg", asfileobj=False)) as photo:
        return np.roll(photo.convert("L").reduce(3), number, axis=1)


def save_onnx(path):
    from skl2onnx import to_onnx
    from sklearn import datasets, linear_model

    x, y = datasets.load_iris(return_X_y=True)
    model = to_onnx(linear_model.LogisticRegression(max_iter=500).fit(x, y), x[:1].astype("f4"), target_opset=17)
    Path(path).write_bytes(model.SerializeToString())


def shown(value):
    """Exact, and independent of the client's own comparison. Of an object in C it has only the type."""
    kind = type(value)
    if isinstance(value, dict | list | tuple):
        return kind, [shown(each) for each in (value.items() if isinstance(value, dict) else value)]
    if hasattr(value, "__array__") or isinstance(value, Image.Image):
        cells = (value if hasattr(value, "tolist") else np.asarray(value)).tolist()
        return kind, [str(getattr(value, name, "")) for name in ("dtype", "shape", "axes")], cells
    if kind.__module__ == "builtins":
        return repr(value)
    fields = {name: held for name, held in getattr(value, "__dict__", {}).items() if name[0] != "_"}
    return repr(kind), shown(fields)  # each run of an app defines its classes anew


def parts(value, path=(), above=()):
    """Yield each changeable object in an app's data, with the way to it."""
    is_own = type(value).__module__ == "app" and not callable(value)
    if isinstance(value, list | dict | set | bytearray | np.ndarray) or is_own:
        yield path, value
    inner = dict(enumerate(value)) if isinstance(value, list | tuple) else {".": vars(value)} if is_own else value
    for key, held in inner.items() if isinstance(inner, dict) and id(value) not in above else ():
        yield from parts(held, (*path, key), (*above, id(value)))


def identities(result, **known):
    """Return which parts of a result are, or share their memory with, which parts of what the app had before."""
    mine = list(parts(result))
    return [
        (path, origin)
        for origin, old in (parts(known) if mine else ())
        for path, new in mine
        if new is old or (type(new) is type(old) is np.ndarray and np.shares_memory(new, old))
    ]


@contextmanager
def own_settings():
    """Yield the text of the log "app". What an app sets meanwhile does not reach the next."""
    log, handler = logging.getLogger("app"), logging.StreamHandler(stream := io.StringIO())
    handler.setFormatter(logging.Formatter("%(levelname)s %(name)s %(funcName)s:%(lineno)d %(message)s"))
    log.handlers, log.propagate = [handler], False
    log.setLevel(logging.INFO)
    with decimal.localcontext(), warnings.catch_warnings():
        yield stream


async def lived(app, folder, edge=None):
    """Return all that an app has got and left behind, and the function that it has called."""
    folder.mkdir()
    (script := folder.with_suffix(".py")).write_text(app["code"])
    names = {"functools": functools, "np": np, "Path": Path, "picture": picture, "save_onnx": save_onnx}
    names |= {"__name__": "app", "given": int, "state": tuple, "outer": nullcontext, "OPTIONS": {}}
    results, calls = [], app.get("calls", 24)
    with chdir(folder), own_settings() as log:
        exec(compile(app["code"], script, "exec"), names)
        async with edge.offload(names["work"], **names["OPTIONS"]) if edge else nullcontext(names["work"]) as work:
            for number in range(calls):
                try:
                    with names["outer"]():
                        result = work(argument := names["given"](number))
                        result = await result if edge else result
                        variables = {name: held for name, held in names.items() if name != "__builtins__"}
                        results.append((shown(result), identities(result, argument=argument, variables=variables)))
                except ValueError as error:
                    results.append(shown(error))
                await asyncio.sleep(30 / calls if edge and work.decisions[-1].place == "edge" else 0)
        state = shown(names["state"]())
        return (results, state, log.getvalue().splitlines(), files_here()), work


def files_here():
    return {path: path.read_bytes() for path in Path().rglob("*.*")}


@pytest.mark.parametrize("name", APPS)
def test_an_app_cannot_tell_where_it_ran(platform, name, tmp_path, caplog):
    async def both():
        async with phone_on(platform) as phone:
            phone.home_s = app.get("home_s", phone.home_s)
            plain, _ = await lived(app, tmp_path / "plain")
            return plain, *await lived(app, tmp_path / "offloaded", phone.edge), phone.runs

    app = APPS[name]
    plain, offloaded, fast, runs = platform.run(both())
    print(away(fast), paid_in_vain(fast), warnings_in(caplog), *(each.reason for each in fast.decisions), sep="\n")
    assert offloaded == plain
    assert runs + away(fast) == len(fast.decisions)
    if "says" in app:
        (warning,) = warnings_in(caplog)
        assert app["says"] in warning
        assert paid_in_vain(fast) <= 5
    else:
        assert not warnings_in(caplog)
        assert away(fast) > runs


def test_the_examples_frames_leave_and_match_those_at_home_through_a_tunnel(platform, tmp_path):
    async def travel():
        async with phone_on(platform) as phone:

            def camera():
                for number, frame in enumerate(frames):
                    if number == 10:
                        phone.link.cut(10, "reset")
                    yield frame

            phone.home_s = 3
            return await example["watch"](phone.edge, camera())

    example = runpy.run_path(str(Path(__file__).parents[2] / "examples/video/commute.py"))
    frames = list(islice(example["frames_of"](example["write_clip"](tmp_path / "clip.avi")), 26))
    seen = platform.run(travel())
    assert [each.faces for each in seen] == [example["detect"](frame) for frame in frames]
    assert all(each.faces for each in seen)
    places = [each.decision.place for each in seen]
    assert places[10:12] == ["here"] * 2
    assert min(places[:10].count("edge"), places[12:].count("edge")) >= 5


def test_a_variable_that_is_set_after_the_first_calls_brings_the_call_home(platform, monkeypatch):
    def rate(n):
        return os.environ.get("SHOP_RATE", n)

    async def shop():
        async with phone_on(platform) as phone, phone.edge.offload(rate) as fast:
            for number in range(12):
                await fast(number)
                await asyncio.sleep(1)  # of virtual time, in which the first trial ends
            assert away(fast)
            monkeypatch.setenv("SHOP_RATE", "7")
            assert await fast(0) == "7"
            assert "SHOP_RATE, which is not sent" in fast.decisions[-1].reason

    platform.run(shop())
