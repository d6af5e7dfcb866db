"""A client behind the kernel's own TCP, with a round trip of 150 ms, 2 % loss each way and an outage."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack
from urllib.parse import urlsplit

import pytest

from e2e.internet import Internet, missing
from edgora.adapters.links.relay import LinkRelay
from integration import lossy_device

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())
OUTAGE_S = 6


def run_device(platform, wallet_file):
    """Return the report of `lossy_device`, which meets an outage in the middle of its work."""
    with Internet(["device", "edge"], delay_ms=75, loss=0.02) as internet, ExitStack() as stack:
        for url in map(urlsplit, platform.urls):
            relay = LinkRelay(url.hostname, url.port)
            platform.run(relay.start(internet.listener("edge", url.port)))
            stack.callback(lambda relay=relay: platform.run(relay.stop()))
        command = *internet.on("device"), sys.executable, lossy_device.__file__, wallet_file, *platform.urls
        environment = {**os.environ, "no_proxy": "*"}
        device = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, env=environment))
        stack.callback(device.kill)
        assert device.stdout.readline() == b"under way\n"
        internet.outage(OUTAGE_S)
        assert device.poll() is None
        report = device.stdout.read()
        assert device.wait() == 0
        return json.loads(report)


def test_a_map_and_a_channel_end_right_and_are_paid_once(platform, rich, tmp_path):
    wallet = platform.funded(10**17)
    wallet.save(tmp_path / "wallet")
    report = run_device(platform, tmp_path / "wallet")
    with platform.client(rich) as edge:
        right = [result.output.hex() for result in edge.map("spin", lossy_device.ITEMS, progress=False)]
    assert len(set(right)) == len(right)
    assert [output for output, _ in report["map"]] == [output for output, _ in report["channel"]] == right

    with platform.client(wallet) as edge:
        listed = platform.get(f"/v1/tasks?limit=200&ue=0x{wallet.address.hex()}").json()["items"]
        ended = [edge.finish(bytes.fromhex(task["id"][2:])) for task in listed]
        paid = [task for task in ended if task.state == "SETTLED"]
        assert sum(task.result.fuel_used for task in paid) == sum(fuel for _, fuel in report["map"] + report["channel"])
        assert sum(int(task.amount) for task in paid) == report["cost"]
