"""A weak device beside real servers in virtual time."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest import mock

from edgora import AsyncOffloaded
from edgora.lab.platform_sim.device_link import DeviceLink

HOME_S = 2.0


@asynccontextmanager
async def phone_on(platform):
    """Yield a link and a client. The virtual clock does not see a run at home, so that waits `home_s`."""

    async def slowly(_, run):
        await asyncio.sleep(phone.home_s)
        phone.runs += 1
        return run()

    phone = SimpleNamespace(link=DeviceLink(0.02, 2e7, 2e7), servers=platform.simulated, home_s=HOME_S, runs=0)
    with mock.patch.object(AsyncOffloaded, "_compute", slowly):
        async with platform.simulated.user(wrap=phone.link) as phone.edge:
            yield phone


def away(fast):
    return sum(each.place == "edge" for each in fast.decisions)


def paid_in_vain(fast):
    return sum(each.cost > 0 and each.place == "here" for each in fast.decisions)


def warnings_in(caplog):
    return [each.getMessage() for each in caplog.records if each.name == "edgora.offload"]
