"""Sends the objects and settings of native libraries. Most objects go as their libraries pickle them."""

import sys
from collections.abc import Callable, Collection, Iterator
from contextvars import Context
from functools import partial
from operator import setitem
from typing import Any

from edgora.client.functions.forms import private
from edgora.client.functions.imports import Mentions
from edgora.client.functions.reducers import Call
from edgora.client.programs.findings import Difference

_OF_THE_SCREEN = ("backend", "interactive", "toolbar", "keymap.", "webagg.", "macosx.", "tk.", "savefig.directory")
"""How the keys of `rcParams` begin that only concern windows."""


def is_rc_params(value: object) -> bool:
    return value is not None and value is getattr(sys.modules.get("matplotlib"), "rcParams", None)


def is_generator(value: object) -> bool:
    generators = sys.modules.get("numpy.random")
    return generators is not None and isinstance(value, generators.Generator | generators.RandomState)


def reduce_native(value: Any) -> Any:
    """Return None unless the value's own way would need more than its library, or would copy what is the task's own."""
    kind = type(value)
    if is_generator(value) and value is private("numpy.random.mtrand", "_rand"):
        return getattr, (sys.modules["numpy.random.mtrand"], "_rand")
    if kind.__name__ == "memmap" and kind.__module__ == "numpy":
        return sys.modules["numpy"].asarray, (sys.modules["numpy"].asarray(value),)
    if is_rc_params(value):
        return getattr, (sys.modules["matplotlib"], "rcParams")
    if (pandas := sys.modules.get("pandas")) is None:
        return None
    if value is pandas.options:
        return getattr, (pandas, "options")
    # pandas keeps text in pyarrow wherever that happens to be installed.
    if kind is pandas.StringDtype:
        return pandas.api.types.pandas_dtype, (value.name,)
    if isinstance(value, pandas.arrays.ArrowStringArray):
        return pandas.array, (value.to_numpy(object, na_value=None), value.dtype)
    return None


def changed_numpy_settings() -> tuple[dict[str, Any], ...]:
    """Return how numpy's handling of errors, and its print options, differ from its defaults."""
    numpy = sys.modules["numpy"]
    pairs = ((read(), Context().run(read)) for read in (numpy.geterr, numpy.get_printoptions))
    return tuple({name: value for name, value in now.items() if value != usual[name]} for now, usual in pairs)


def library_settings(libraries: Collection[str]) -> Iterator[tuple[str, Call]]:
    """As `settings.known_settings`."""
    loaded = {name: sys.modules[name] for name in libraries if name in sys.modules}
    if numpy := loaded.get("numpy"):
        yield "numpy's handling of errors", Call(partial(numpy.seterr, **numpy.geterr()), ())
        yield "numpy's print options", Call(partial(numpy.set_printoptions, **numpy.get_printoptions()), ())
    if sklearn := loaded.get("sklearn"):
        usual = private("sklearn._config", "_global_config")
        if changed := {name: value for name, value in sklearn.get_config().items() if value != usual[name]}:
            yield "scikit-learn's configuration", Call(partial(sklearn.set_config, **changed), ())
    if pandas := loaded.get("pandas"):
        deprecated = private("pandas._config.config", "_deprecated_options")
        for name, option in private("pandas._config.config", "_registered_options").items():
            if name not in deprecated and (value := pandas.get_option(name)) != option.defval:
                yield f"the option {name} of pandas", Call(pandas.set_option, (name, value))
    if torch := loaded.get("torch"):
        yield "torch's default type", Call(torch.set_default_dtype, (torch.get_default_dtype(),))


def plot_settings(
    libraries: Collection[str], code: Mentions, differ: Callable[[Difference], object]
) -> Iterator[tuple[str, Call]]:
    """The same for matplotlib's `rcParams`, however they were set. pandas imports matplotlib only when it draws."""
    pandas_draws = "pandas" in libraries and code.has_name("plot", "plotting", "hist", "boxplot")
    matplotlib = sys.modules.get("matplotlib")
    if matplotlib is None or not (pandas_draws or "matplotlib" in libraries or "seaborn" in libraries):
        return
    # Read as plain dicts, because to ask for the backend would choose one.
    now, usual = dict(dict.items(matplotlib.rcParams)), dict(dict.items(matplotlib.rcParamsDefault))
    if now["backend"] in {"cairo", "pdf", "pgf", "ps", "svg"} and not code.has_call("use", "switch_backend"):
        differ(Difference(f"gets matplotlib's backend agg, not {now['backend']}", "choose it inside the function"))
    for key, value in sorted(now.items()):
        if not key.startswith(_OF_THE_SCREEN) and repr(value) != repr(usual.get(key)):  # a colour may be an array
            yield f"matplotlib.rcParams[{key!r}]", Call(setitem, (matplotlib.rcParams, key, value))
