"""On real processes, all calls succeed while the cheapest seller hangs and the next is killed."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import psutil
import pytest

from e2e.test_sellers import OWNER, Machine
from edgora import Client, Program
from edgora.client import Wallet
from edgora.testing import ProcessPlatform
from support.platforms import web
from support.platforms.embedded import binary
from support.platforms.waiting import until
from support.plugins.sizes import sized

pytestmark = pytest.mark.timeout(600)
NOTHING = binary('(module (memory (export "memory") 1) (func (export "_start")))')


def test_all_calls_succeed_while_one_seller_hangs_and_another_is_killed(tmp_path, monkeypatch):
    monkeypatch.setenv("EDGORA_RUNTIMES", "none")

    def listed(seller):
        return web.get(f"{seller.node}/v1/servers/{seller.number}").json()

    with ExitStack() as stack:
        platform = stack.enter_context(ProcessPlatform())
        urls, chain = platform.urls, platform.chain_url
        gift = {"method": "anvil_setBalance", "params": [f"0x{OWNER.address.hex()}", hex(10**18)]}
        web.post(chain, json={"jsonrpc": "2.0", "id": 1, **gift})
        sellers = hanging, killed = [Machine(tmp_path / ask, urls[0], chain, ask) for ask in ("0.002", "0.003")]
        for seller in sellers:
            stack.callback(seller.stop)
            seller.start()
        for seller in sellers:
            seller.wait_for_number()
            until(seller.is_live)
        edge = stack.enter_context(Client(urls, Wallet.generate(), verify=False, servers="any"))
        edge.fund(10**17)

        # Its consensus process keeps the links up, so no validator misses it.
        (api,) = (
            each for each in psutil.Process(hanging.process.pid).children() if "edgora.node.app" in each.cmdline()
        )
        api.suspend()
        stack.callback(api.resume)
        for process in (top := psutil.Process(killed.process.pid), *top.children()):
            process.kill()
        with ThreadPoolExecutor(4) as pool:
            results = list(pool.map(lambda n: edge.run(Program(NOTHING, b"%d" % n)), range(sized(12, 100))))

        assert all(result.ok and result.servers[0] < 4 for result in results)
        until(lambda: listed(hanging)["last"])
        until(lambda: not listed(killed)["live"])
