"""One stack for all container tests of a session: it is dear to start, and what the tests leave on it is part of them."""

from collections.abc import Iterator

import pytest

from e2e import core_dumps
from e2e.stack import Stack, engine_answers
from e2e.stalls import UnstalledClock


def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """The stack's tests come last, so that it does not wait, and compute, while others run."""
    items.sort(key=lambda item: "stack" in item.fixturenames)


@pytest.fixture
def dumps_allowed() -> Iterator[None]:
    with core_dumps.dumps_allowed():
        yield


@pytest.fixture(scope="session")
def engine() -> None:
    if not engine_answers():
        pytest.skip("no container engine with compose answers")


@pytest.fixture(scope="session")
def stack(engine: None, request: pytest.FixtureRequest) -> Iterator[Stack]:
    stack = Stack()
    good = False
    try:
        stack.build()
        stack.clock = UnstalledClock()
        request.addfinalizer(stack.clock.stop)  # noqa: PT021 - it exists only after the build
        stack.compose("up", "--detach")
        good = True
        yield stack
    finally:
        if not good or request.session.testsfailed:
            print(f"\nlogs of the stack: {stack.save_logs()}")
        stack.down()
