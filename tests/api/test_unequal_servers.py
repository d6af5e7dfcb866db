"""Where users' tasks go on a platform whose cheapest server, number 1, is slow or cannot be reached."""

from decimal import Decimal
from urllib.parse import urlsplit

import pytest

from edgora.client import Program
from edgora.deploy.simulated.platform import ADVERT
from edgora.wire.errors import Refused
from embedded import binary, spin
from virtual import Virtual

NOTHING = '(module (memory (export "memory") 1) (func (export "_start")))'


def with_cheapest(**terms) -> Virtual:
    return Virtual(adverts=[ADVERT, ADVERT.model_copy(update={"ask": Decimal("0.015"), **terms}), ADVERT, ADVERT])


def test_a_slow_server_gets_the_work_of_those_who_ask_for_the_lowest_price() -> None:
    with with_cheapest(cores=0.1) as platform, platform.client() as edge:
        program, thrifty = Program(binary(NOTHING)), edge.limited(max_price="lowest")
        soon, cheap = edge.run(program), thrifty.run(program)
        assert (list(soon.servers), list(cheap.servers)) == ([0], [1])
        assert cheap.cost < soon.cost
        assert list(thrifty.run(program, thrifty.plan(program)).servers) == [1]
        with pytest.raises(Refused, match="both a number and"):
            thrifty.limited(max_price=1)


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
