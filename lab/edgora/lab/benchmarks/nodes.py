"""The name under which the manual of 0.10.0 shows `node_processes`, so that programs which follow it keep working."""

from edgora.deploy.launch.nodes import node_processes

__all__ = ["node_processes"]
