"""A consortium on the released engines: what its users get when memory is refused, and how it moves to the newest."""

import math
import struct

import pytest

from edgora.client import Program
from edgora.compute.generations import FIRST, NEWEST, PORTABLE, generation_of
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.compute.stop import Stop
from edgora.wire.market.transactions import ResultCode
from support.platforms.embedded import binary
from support.runtimes.python_runtime import INSTALL_S, python_offered
from virtual import Virtual

GIVES_UP = '(module (memory (export "memory") 1) (func (export "_start") (drop (memory.grow (i32.const 1600)))))'


def until_all_have(platform: Virtual, generation: int) -> None:
    def listed() -> list[list[int]]:
        adverts = [server["advert"] for server in platform.get("/v1/servers").json()["items"]]
        return [list(map(generation_of, advert["terms"]["runtimes"].values())) for advert in adverts]

    platform.until(lambda: listed() == [[generation] * 3] * 4)


@pytest.mark.timeout(INSTALL_S)
@pytest.mark.slow
def test_operators_move_a_consortium_from_the_first_generation() -> None:
    with python_offered(), Virtual(settings={"engine_generation": FIRST}) as platform:
        rich = platform.funded(10**17)
        until_all_have(platform, FIRST)
        with platform.client(rich) as edge:
            result = edge.run(Program(binary(GIVES_UP)))
            assert (result.code, result.attempts, "--memory" in result.fix) == (ResultCode.OK, 1, True)
            assert edge.call(lambda size: len(bytearray(size)), 600 * 2**20) == 600 * 2**20

        platform.simulated.settings["engine_generation"] = NEWEST
        for index in range(4):
            platform.run(platform.simulated.reboot(index, 1))
        until_all_have(platform, NEWEST)
        with platform.client(rich) as edge:
            result = edge.run(Program(binary(GIVES_UP)))
            assert (result.code, result.attempts, result.reason) == (ResultCode.OK, 2, "")


@pytest.mark.slow
@pytest.mark.timeout(INSTALL_S)
def test_operators_move_a_consortium_to_portable_engines() -> None:
    with python_offered() as build:
        RuntimeFolder(compiles_here=True, portable=True).compile("python", build, Stop())  # not in virtual time
        with Virtual() as platform:
            platform.simulated.settings["engine_generation"] = PORTABLE
            for index in range(4):
                platform.run(platform.simulated.reboot(index, 1))
            until_all_have(platform, PORTABLE)
            with platform.client() as edge:
                bits = edge.limited(verify=True).call(lambda big: struct.pack(">d", big - big).hex(), math.inf)
                assert bits == "7ff8000000000000"  # x86's own NaN has the sign bit
