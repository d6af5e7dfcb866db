"""A run's `random` follows from its caller's, so a program that seeds it repeats. `secrets` stays fresh."""

import asyncio
import random
import secrets
import shutil
from pathlib import Path

import pytest

from edgora import Journal
from edgora.testing import VirtualPlatform
from support.runtimes.python_runtime import INSTALL_S, python_offered

pytestmark = pytest.mark.timeout(INSTALL_S)


@pytest.fixture(scope="module")
def platform():
    before = random.getstate()
    with python_offered(), VirtualPlatform() as platform:
        yield platform
    random.setstate(before)


def draw(_=None):
    return random.getrandbits(60), secrets.token_hex()


def calls(platform):
    return [platform.edge.call(draw), platform.edge.call(draw)]


def gathered(platform):
    async def both():
        async with platform.async_client() as edge:
            return await asyncio.gather(edge.call(draw), edge.call(draw))

    return platform.run(both())


def mapped(platform):
    return list(platform.edge.map(draw, [[], []]))


def submitted(platform):
    with platform.edge.executor() as executor:
        return list(executor.map(draw, [0, 0]))


def through_a_channel(platform):
    with platform.edge.channel(draw) as channel:
        return [channel(), channel()]


@pytest.mark.slow
@pytest.mark.parametrize("way", [calls, gathered, mapped, submitted, through_a_channel])
def test_a_seeded_program_repeats_but_for_its_secrets(platform, way):
    runs = []
    for _ in range(2):
        random.seed(1)
        runs.append(way(platform))
    numbers, tokens = zip(*runs[0], *runs[1], strict=True)
    assert numbers[:2] == numbers[2:]
    assert (len(set(numbers)), len(set(tokens))) == (2, 4)


@pytest.mark.slow
def test_an_items_numbers_do_not_depend_on_its_task(platform):
    def numbers(seed, items):
        random.seed(seed)
        return [number for number, _ in platform.edge.map(draw, items)]

    assert numbers(1, [0] * 12) == numbers(1, [bytes(300_000 + n) for n in range(3)] + [0] * 9) != numbers(2, [0] * 12)


def test_a_function_that_cannot_draw_leaves_the_callers_generator_alone(platform):
    before = random.getstate()
    assert platform.edge.call(abs, -1) == 1
    assert random.getstate() == before


@pytest.mark.slow
def test_an_unfinished_map_resumes_whatever_its_caller_draws(platform, tmp_path):
    wallet = platform.wallet()
    with platform.client(wallet, journal=Journal(tmp_path / "home/journal")) as edge, edge.map(draw, "ab") as results:
        first = next(results)
        left = shutil.copytree(tmp_path / "home", tmp_path / "killed")
    with platform.client(wallet, journal=Journal(Path(left, "journal"))) as edge:
        assert next(iter(list(edge.map(draw, "ab")))) == first
