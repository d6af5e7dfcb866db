"""A platform whose servers differ: where tasks go, and what the doctor says. Server 1 is the cheapest."""

from decimal import Decimal
from urllib.parse import urlsplit

import pytest

from api.test_tolerance import finding
from edgora.client import Program
from edgora.lab.platform_sim.platform import ADVERT
from edgora.wire.errors import Refused
from edgora.wire.tasks.environments import Environment
from edgora.wire.tasks.runtimes import MARK_BYTES
from support.platforms.embedded import binary, spin
from virtual import Virtual

NOTHING = '(module (memory (export "memory") 1) (func (export "_start")))'


def with_cheapest(**terms) -> Virtual:
    return Virtual(adverts=[ADVERT, ADVERT.model_copy(update={"ask": Decimal("0.015"), **terms}), ADVERT, ADVERT])


@pytest.mark.slow
def test_a_slow_server_gets_the_work_of_those_who_ask_for_the_lowest_price() -> None:
    with with_cheapest(cores=0.1) as platform, platform.client(verify=False) as edge:
        program, thrifty = Program(binary(NOTHING)), edge.limited(max_price="lowest")
        soon, cheap = edge.run(program), thrifty.run(program)
        assert (list(soon.servers), list(cheap.servers)) == ([0], [1])
        assert cheap.cost < soon.cost
        assert list(thrifty.run(program, thrifty.plan(program)).servers) == [1]
        with pytest.raises(Refused, match="beyond this client's max_price"):
            thrifty.run(program, edge.plan(program))
        with pytest.raises(Refused, match="both a number and"):
            thrifty.limited(max_price=1)


@pytest.mark.slow
def test_a_server_behind_a_closed_port_gets_no_work_until_that_is_open() -> None:
    with with_cheapest() as platform, platform.client() as edge:
        hosts, name = platform.simulated.network.hosts, urlsplit(platform.urls[1]).hostname

        def executor_after(seconds: float) -> int:
            platform.sleep(seconds)
            return edge.compute(spin()).executor

        closed = hosts.pop(name)
        assert [executor_after(seconds) for seconds in (0, 2, 45)] == [1, 0, 0]
        hosts[name] = closed
        assert executor_after(31) == 1


def test_the_doctor_says_what_two_kinds_of_processor_cannot_verify() -> None:
    science = Environment("science", "ab" * 16, {"numpy": "2.0"})
    with Virtual() as platform:
        for index, processor in enumerate(["one", "one", "other", "other"]):
            own = {
                name: " ".join([*engine.split()[:2], processor])
                for name, engine in platform.simulated.engines[index].items()
            }
            native = science.class_of(f"cp311-{processor}")
            model = {f"native/{'cd' * 32}/{str(index // 2) * 2 * MARK_BYTES}": "a tariff"}
            platform.simulated.engines[index] = {**own, **science.approval, native: native, **model}
            platform.run(platform.simulated.reboot(index, 1))
        platform.sleep(10)
        assert "EDGORA_ENGINE_GENERATION=3" in finding(platform, "engines")["fix"]
        for name, lack in ((native.partition("/")[0], "cannot be verified"), ("native/cdcd", "gets no tasks")):
            found = finding(platform, f"classes of {name}")
            assert (lack in found["sentence"], found["sentence"].endswith("0, 1; 2, 3")) == (True, True)
            assert found["fix"].startswith("serve it on 1 more")
