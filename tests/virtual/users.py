"""How the tests of the SDK act as users of a platform."""

import os
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from functools import wraps
from pathlib import Path
from typing import Any
from unittest import mock

from support.platforms.hosted import Hosted


@contextmanager
def at_home(platform: Hosted, home: Path) -> Iterator[None]:
    """Meanwhile a plain `Client()` and the command line have a key, and find the platform."""
    platform.wallet().save(home / "ue.key")
    with mock.patch.dict(os.environ, EDGORA_HOME=str(home), EDGORA_NODE=" ".join(platform.urls)):
        yield


def in_its_loop(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Run an asynchronous test in the loop of its fixture `platform`."""

    @wraps(test)
    def blocking(**fixtures: Any) -> None:
        fixtures["platform"].run(test(**fixtures))

    return blocking
