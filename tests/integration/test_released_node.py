"""A node that is put together as in release 0.1.0."""

import pytest

from edgora.deploy.launch import embedded
from edgora.node.app import ApiNode
from support.platforms.embedded import Embedded, spin


@pytest.mark.timeout(400)  # the allocator may have to be compiled first
def test_a_node_of_the_first_releases_arguments_serves_a_task(monkeypatch):
    def as_released(genesis, keys, settings, ports, *_):
        parts = (ports.consensus, ports.store, ports.chain, ports.bus, ports.runner, ports.clock)
        return ApiNode(genesis, settings.index, keys, settings.model_copy(update={"index": 0}), *parts)

    monkeypatch.setattr(embedded, "ApiNode", as_released)
    with Embedded() as platform, platform.client() as ue:
        assert ue.compute(spin()).output
