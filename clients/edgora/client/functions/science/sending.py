"""Sends the objects and settings of native libraries. Most objects go as their libraries pickle them."""

import sys
from collections.abc import Collection, Iterator
from contextvars import Context
from functools import partial
from typing import Any

from edgora.client.functions.forms import private
from edgora.client.functions.reducers import Call

__all__ = ["changed_numpy_settings", "is_generator", "library_settings", "reduce_native"]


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
    if (pandas := sys.modules.get("pandas")) is None:
        return None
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
