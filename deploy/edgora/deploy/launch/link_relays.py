"""TCP relays between the nodes of a local platform, so that their links can be cut or delayed."""

from dataclasses import replace
from typing import Self

from edgora.adapters.links.relay import Direction, LinkRelay
from edgora.deploy.launch.supervise import LaunchConfig


class LinkRelays:
    """One relay for each pair of nodes. Call `reroute` for each node first; the relays run inside `async with`."""

    def __init__(self) -> None:
        self._relays: dict[tuple[int, int], LinkRelay] = {}
        """Keyed by (connecting node, listening node). The node with the higher index connects."""

    def reroute(self, config: LaunchConfig) -> LaunchConfig:
        """Return a copy of `config` in which the node's outgoing connections go through relays."""
        links = list(config.links)
        for peer in range(config.index):
            host, _, port = links[peer].rpartition(":")
            relay = self._relays[config.index, peer] = LinkRelay(host, int(port))
            links[peer] = f"127.0.0.1:{relay.port}"
        return replace(config, links=links)

    async def __aenter__(self) -> Self:
        for relay in self._relays.values():
            await relay.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        for relay in self._relays.values():
            await relay.stop()

    def direction(self, source: int, target: int) -> Direction:
        """Return the relay direction that carries messages from `source` to `target`."""
        return self._relays[source, target].to_target if source > target else self._relays[target, source].from_target
