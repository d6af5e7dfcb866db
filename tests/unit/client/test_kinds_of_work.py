"""Work that is given to the wrong method is answered with the right one, before anything is sent."""

import inspect
import re
from functools import partial
from pathlib import Path

import httpx2
import pytest

from edgora import AsyncClient, Client, Order, Program, Refused
from support.platforms.embedded import binary

NO_FUNCTIONS = ("submit", "run", "compute", "quote", "plan", "quote_kernel")
MODULE = binary('(module (memory (export "memory") 1) (func (export "_start")))')
SIZES = {"module": MODULE, "plaintext": b"", "fuel_limit": 1, "output_octets": 1, "memory_pages": 1}


class SentError(Exception):
    """A request has left the client."""


class Adder:
    def __call__(self, x):
        return x + 1


def double(x):
    return 2 * x


def send(request):
    raise SentError


@pytest.fixture(params=["blocking", "async"])
async def edge(request):
    transport = httpx2.MockTransport(send)
    if request.param == "async":
        async with AsyncClient("http://node.test", http=httpx2.AsyncClient(transport=transport)) as client:
            yield client
    else:
        with Client("http://node.test", http=httpx2.Client(transport=transport)) as client:
            yield client


async def ask(method, /, *args, **keywords):
    returned = method(*args, **keywords)
    return await returned if inspect.isawaitable(returned) else returned


@pytest.mark.parametrize("method", NO_FUNCTIONS)
async def test_a_function_is_sent_on_to_call_whatever_its_arguments(edge, method):
    for args, keywords in ((), {}), ((21,), {}), ((1, 2, 3, 4, 5), {"k": 3, "self": 0, "patience_ms": 1}):
        with pytest.raises(Refused, match=rf"`{method}` does not take a function.*edge\.call\(double, x\)") as caught:
            await ask(getattr(edge, method), double, *args, **keywords)
        assert "edge.map(double, items)" in caught.value.fix


async def test_so_is_anything_else_that_can_be_called(edge):
    for function in (lambda x: x, partial(double, 1), "text".upper, Adder().__call__, abs, Adder(), Adder):
        with pytest.raises(Refused, match=re.escape("edge.call(f, x)")):
            await ask(edge.submit, function, 1)


async def test_so_is_a_function_that_is_given_by_keyword(edge):
    with pytest.raises(Refused, match=re.escape("edge.call(double, x)")) as caught:
        await ask(edge.run, on_result=print, program=double)
    assert caught.value.field == "program"


async def test_the_advice_fits_the_client(edge):
    with pytest.raises(Refused) as caught:
        await ask(edge.submit, double, 21)
    assert all(hasattr(edge, method) for method in re.findall(r"edge\.(\w+)", caught.value.fix))
    assert ("await edge.call" in caught.value.fix) == isinstance(edge, AsyncClient)
    assert ("edge.executor().submit(double, x)" in caught.value.fix) == isinstance(edge, Client)


async def test_other_work_is_sent_on_to_its_own_method(edge):
    for work, methods, advice in (
        ("sobel", ("call", "submit", "compute", "quote", "plan"), 'edge.run("sobel", Path(file))'),
        (Program(MODULE), ("call", "submit", "compute", "quote"), "edge.run(program)"),
        (Order(**SIZES), ("call", "run", "plan"), "edge.compute(order)"),
        (MODULE, ("call", "run", "plan", "submit"), "edge.run(Program(module))"),
        (Path("mine.wasm"), ("call", "run", "submit"), "edge.run(Program(path))"),
        (__file__, ("call", "submit"), "edge.run(Program(path))"),
    ):
        for method in methods:
            with pytest.raises(Refused, match=re.escape(advice)):
                await ask(getattr(edge, method), work, b"input")


async def test_a_result_in_place_of_its_function_is_not_taken_for_a_kernel(edge):
    with pytest.raises(Refused, match="a str is not a function"):
        await ask(edge.call, double("text" * 10_000))


@pytest.mark.parametrize("method", NO_FUNCTIONS)
async def test_a_function_that_was_called_too_early_is_sent_on_too(edge, method):
    for value in double(21), double([1]), double(b"x"), None:
        with pytest.raises(Refused, match=rf"`{method}` does not take a plain {type(value).__name__}.*call\(f, x\)"):
            await ask(getattr(edge, method), value)


async def test_an_order_that_can_be_called_is_still_an_order(edge):
    class CallableOrder(Order):
        __call__ = double

    with pytest.raises(SentError):
        await ask(edge.quote, CallableOrder(**SIZES))
