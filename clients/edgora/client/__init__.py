"""The SDK for a UE (a user's device). It needs only `wire`, `crypto` and `kernels`, and no server code.

    with Client() as edge:
        edge.run("sobel", Path("photo.png")).save("edges.png")

The client's logic is written as flows: generators that do no I/O, but yield steps such as "send this request". A new
operation is a flow or a method in `operations`, plus one line in each of the two clients. `../js` is a client in
JavaScript, without functions and maps.
"""

from typing import TYPE_CHECKING

from edgora.foundation.lazy_exports import lazy_exports

if TYPE_CHECKING:
    from edgora.client.account.budget import Bill, Budget, BudgetHeld, BudgetSpent
    from edgora.client.account.orders import Order, Quote
    from edgora.client.aio import AsyncClient
    from edgora.client.channels.asynchronous import AsyncChannel
    from edgora.client.channels.blocking import Channel
    from edgora.client.functions.opaque import Opaque
    from edgora.client.functions.values import RemoteError
    from edgora.client.generation.results import ChatReply, ChatStream, Phrase, Segment, ToolCall, Transcription
    from edgora.client.keys.trust import Trust, Untrusted
    from edgora.client.keys.wallet import Wallet
    from edgora.client.maps.asynchronous import AsyncMap
    from edgora.client.maps.blocking import Map
    from edgora.client.maps.executor import Executor
    from edgora.client.maps.kernels import KernelResult
    from edgora.client.maps.progress import MapProgress
    from edgora.client.models.results import Box, Label, Outputs
    from edgora.client.network.steps import Done, Tell
    from edgora.client.offload.asynchronous import AsyncOffloaded
    from edgora.client.offload.blocking import Offloaded
    from edgora.client.offload.calls import Placement
    from edgora.client.programs.plans import Plan
    from edgora.client.programs.program import Program
    from edgora.client.programs.results import ProgramFailed, Result
    from edgora.client.sync import Client
    from edgora.client.tasks.delivery import NoResult
    from edgora.client.tasks.flow import Delivery, Ticket
    from edgora.client.tasks.journal import Journal, MemoryJournal
else:
    __getattr__, __dir__ = lazy_exports(globals())

__all__ = [
    "AsyncChannel",
    "AsyncClient",
    "AsyncMap",
    "AsyncOffloaded",
    "Bill",
    "Box",
    "Budget",
    "BudgetHeld",
    "BudgetSpent",
    "Channel",
    "ChatReply",
    "ChatStream",
    "Client",
    "Delivery",
    "Done",
    "Executor",
    "Journal",
    "KernelResult",
    "Label",
    "Map",
    "MapProgress",
    "MemoryJournal",
    "NoResult",
    "Offloaded",
    "Opaque",
    "Order",
    "Outputs",
    "Phrase",
    "Placement",
    "Plan",
    "Program",
    "ProgramFailed",
    "Quote",
    "RemoteError",
    "Result",
    "Segment",
    "Tell",
    "Ticket",
    "ToolCall",
    "Transcription",
    "Trust",
    "Untrusted",
    "Wallet",
]
