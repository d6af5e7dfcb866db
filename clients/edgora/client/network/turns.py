"""Lets one operation move on to the next node for a retry, while the client's other operations stay at the nearest."""

from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Any

from edgora.client.network.nodes import Nodes, Turn
from edgora.client.network.steps import Flow, Together


class Turns:
    """Which node one operation asks first. It begins where the operation around it is, or else at the nearest."""

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._turn = Turn(nodes.turn.first if nodes.turn else None)

    @property
    def first_node(self) -> str:
        return self._nodes.urls_in_order(self._turn.first)[0]

    @property
    def last_node(self) -> str:
        """The node that has answered in this turn, or else the one that is asked first."""
        return self._turn.answered or self.first_node

    def next(self) -> None:
        """Go on with the node after `last_node`."""
        order = self._nodes.urls_in_order(self.last_node)
        self.go_to(order[min(1, len(order) - 1)])

    def go_to(self, url: str | None) -> None:
        """Go on with this node. None is the nearest."""
        self._turn = Turn(url)

    def run[T](self, flow: Flow[T]) -> Flow[T]:
        """Run a part of the operation. Flows take turns between steps, so no other one sees `Nodes.turn`."""
        nodes = self._nodes
        resume: Callable[[], Any] = partial(flow.send, None)
        with closing(flow):
            while True:
                outer, nodes.turn = nodes.turn, self._turn
                try:
                    step = resume()
                except StopIteration as end:
                    result: T = end.value
                    return result
                finally:
                    nodes.turn = outer
                if isinstance(step, Together):
                    step = Together([self.run(each) for each in step.flows])
                try:
                    resume = partial(flow.send, (yield step))
                except Exception as error:
                    resume = partial(flow.throw, error)
