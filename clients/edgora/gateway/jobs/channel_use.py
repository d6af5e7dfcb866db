"""What a job has paid in a channel, and whether it may send again."""

from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Protocol

from edgora.client import AsyncChannel
from edgora.gateway.options import Limits
from edgora.gateway.problems import Gone
from edgora.wire.errors import NoServers, OverBudget, TooMany


@dataclass(slots=True)
class ChannelUse:
    """What one job has had of a channel."""

    channel: AsyncChannel | None = None
    costs: Counter[bytes] = field(default_factory=Counter)
    """By pack."""
    prefers_task: bool = False
    """Whether it uses a channel only if it asks for one. A task's result outlives the gateway, and an answer does not."""
    may_send: bool = True
    has_begun: bool = False
    """Whether a call may have reached a server."""
    is_generating: bool = False
    """Whether its call is paid by its length, so that stopping it saves money."""
    before_sending: Callable[[], None] | None = None

    @contextmanager
    def sending(self) -> Iterator[None]:
        """A `with` block around a call. Raises Gone if that could pay for the same answer again."""
        if not self.may_send:
            raise Gone("the job was interrupted in a channel, and may have paid for an answer that is gone")
        if self.before_sending is not None:
            self.before_sending()
        self.has_begun = True
        try:
            yield
        except OverBudget, TooMany, NoServers:  # no pack has taken it
            self.has_begun = bool(self.costs)
            raise

    def add_cost(self, task: bytes, wei: int) -> None:
        self.costs[task] += wei


class JobChannels(Protocol):
    """What jobs need of `gateway.channels.Channels`."""

    def are_for(self, use: ChannelUse, limits: Limits, *, has_files: bool = False) -> bool: ...
    async def call(self, use: ChannelUse, key: Hashable, what: Any, item: Any, **options: Any) -> Any: ...
    async def close(self) -> None: ...
