"""The client's context managers behave as `contextlib`'s, but assign nothing to an exception."""

import traceback
from contextlib import suppress
from dataclasses import dataclass

import pytest

from edgora.client.raising import asynccontextmanager, contextmanager


@dataclass(frozen=True)
class Frozen(Exception):
    row: int


@contextmanager
def block(ends):
    try:
        with suppress(KeyError):
            yield "inside"
    except IndexError as error:
        raise RuntimeError("replaced") from error
    finally:
        ends.append("ended")


@asynccontextmanager
async def async_block(ends):
    with block(ends) as value:
        yield value


@pytest.mark.parametrize("error", [Frozen(4), StopIteration(), StopAsyncIteration(), RuntimeError(), GeneratorExit()])
async def test_an_exception_leaves_as_it_came(error):
    ends = []
    with pytest.raises(type(error)) as raised:
        async with async_block(ends):
            raise error
    assert raised.value is error
    assert (ends, len(traceback.extract_tb(error.__traceback__))) == (["ended"], 1)


async def test_a_block_may_swallow_or_replace_an_exception():
    async with async_block([]) as value:
        raise KeyError
    assert value == "inside"
    with pytest.raises(RuntimeError, match="replaced"):
        async with async_block([]):
            raise IndexError


def test_a_block_decorates_every_call_of_a_function():
    ends = []
    count = block(ends)(lambda: len(ends))
    assert (count(), count()) == (0, 1)
