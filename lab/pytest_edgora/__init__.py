"""Edgora's plug-in for pytest: the platforms of `edgora.testing` as fixtures (testing.md).

pytest loads this module in every run. It stands outside the package, so nothing of Edgora is imported until a test asks.
"""

import sys
from collections.abc import Generator, Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from edgora.testing import Platform


class _PlainImports:
    """Finds Edgora's modules before pytest does, which would compile them all anew because they come with a plug-in."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, target: ModuleType | None = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, path, target) if name.partition(".")[0] == "edgora" else None


sys.meta_path.insert(0, _PlainImports)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "edgora(*keys, **options): the arguments of this test's Edgora platform")


@pytest.fixture
def edgora_virtual(request: pytest.FixtureRequest) -> Iterator["Platform"]:
    """A new Edgora platform in virtual time. `Client()` uses it, with a temporary home."""
    yield from _running("VirtualPlatform", request)


@pytest.fixture
def edgora_processes(request: pytest.FixtureRequest) -> Iterator["Platform"]:
    """A new Edgora platform of real processes. `Client()` and the command line use it, with a temporary home."""
    yield from _running("ProcessPlatform", request)


def _running(kind: str, request: pytest.FixtureRequest) -> Iterator["Platform"]:
    if {"edgora_virtual", "edgora_processes"} <= set(request.fixturenames):
        pytest.fail("edgora_virtual and edgora_processes have different clocks: ask for one of them", pytrace=False)
    from edgora.wire.errors import Refused

    marks = list(request.node.iter_markers("edgora"))[::-1]  # a test's own come last, and win over its module's
    keys = [key for mark in marks for key in mark.args]
    options = {name: value for mark in marks for name, value in mark.kwargs.items()}
    try:
        from edgora import testing

        platform = getattr(testing, kind)(*keys, **options)
    except Refused as error:
        raise pytest.fail.Exception("; ".join(filter(None, (f"edgora: {error}", error.fix))), pytrace=False) from None
    except ModuleNotFoundError as error:
        raise pytest.fail.Exception(f"edgora: {error}", pytrace=False) from None
    with platform, platform.as_default():
        yield platform


@pytest.hookimpl(hookwrapper=True)  # the form that old versions of pytest can load, too
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object]:
    """The report of a failed test shows the processes' logs, which are deleted with the platform."""
    yield
    if platform := getattr(item, "funcargs", {}).get("edgora_processes"):
        item.add_report_section("call", "Edgora logs", platform.logs())
