"""A consortium on the released engines: what its users get when memory is refused, and how it moves to the newest."""

import time

import pytest

from edgora.client import Program
from edgora.compute.generations import FIRST, NEWEST, generation_of
from edgora.wire.market.transactions import ResultCode
from embedded import Embedded, binary
from python_runtime import INSTALL_S, python_offered

GIVES_UP = '(module (memory (export "memory") 1) (func (export "_start") (drop (memory.grow (i32.const 1600)))))'


def until_all_have(platform: Embedded, generation: int) -> None:
    def listed() -> list[list[int]]:
        adverts = [server["advert"] for server in platform.get("/v1/servers").json()["items"]]
        return [list(map(generation_of, advert["terms"]["runtimes"].values())) for advert in adverts]

    while listed() != [[generation] * 3] * 4:
        time.sleep(0.2)


@pytest.mark.timeout(INSTALL_S)
def test_operators_move_a_consortium_from_the_first_generation(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EDGORA_ENGINE_GENERATION", str(FIRST))
    with python_offered(), Embedded(paced=False) as platform:
        rich, cluster = platform.funded(10**17), platform.cluster
        until_all_have(platform, FIRST)
        with platform.client(rich) as edge:
            result = edge.run(Program(binary(GIVES_UP)))
            assert (result.code, result.attempts, "--memory" in result.fix) == (ResultCode.OK, 1, True)
            assert edge.call(lambda size: len(bytearray(size)), 600 * 2**20) == 600 * 2**20

        monkeypatch.setenv("EDGORA_ENGINE_GENERATION", str(NEWEST))
        for index in range(4):
            platform.run(cluster.nodes[index].stop())
            cluster.nodes[index] = platform.run(cluster.start_node(index))
        until_all_have(platform, NEWEST)
        with platform.client(rich) as edge:
            result = edge.run(Program(binary(GIVES_UP)))
            assert (result.code, result.attempts, result.reason) == (ResultCode.OK, 2, "")
