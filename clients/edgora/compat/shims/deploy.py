"""Old calls of the embedded platform."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from edgora.compat.patches import computes, converts

if TYPE_CHECKING:
    from edgora.deploy.launch.embedded import Cluster
    from edgora.deploy.launch.faults import EmbeddedFaults
    from edgora.ports.clock import Clock


@computes("edgora.deploy.launch.embedded:Cluster.ground")
def _ground(self: Cluster) -> object:
    return getattr(self, "setup", None)


@converts("edgora.deploy.launch.faults:EmbeddedFaults.__init__")
def _faults_of_cluster(self: EmbeddedFaults, cluster: Any, clock: Clock) -> None:
    from edgora.deploy.launch.faults import EmbeddedFaults

    async def restart(index: int) -> None:
        cluster.nodes[index] = await cluster.start_node(index)

    count = cluster.scenario.consortium.nodes
    EmbeddedFaults.__init__(self, cluster.network, count, lambda i: cluster.nodes[i].kill(), restart, clock)
