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
    from edgora.client.account.budget import Bill as Bill
    from edgora.client.account.budget import Budget as Budget
    from edgora.client.account.budget import BudgetHeld as BudgetHeld
    from edgora.client.account.budget import BudgetSpent as BudgetSpent
    from edgora.client.account.orders import Order as Order
    from edgora.client.account.orders import Quote as Quote
    from edgora.client.aio import AsyncClient as AsyncClient
    from edgora.client.channels.asynchronous import AsyncChannel as AsyncChannel
    from edgora.client.channels.blocking import Channel as Channel
    from edgora.client.functions.opaque import Opaque as Opaque
    from edgora.client.functions.values import RemoteError as RemoteError
    from edgora.client.generation.results import ChatReply as ChatReply
    from edgora.client.generation.results import ChatStream as ChatStream
    from edgora.client.generation.results import Phrase as Phrase
    from edgora.client.generation.results import Segment as Segment
    from edgora.client.generation.results import ToolCall as ToolCall
    from edgora.client.generation.results import Transcription as Transcription
    from edgora.client.keys.trust import Trust as Trust
    from edgora.client.keys.trust import Untrusted as Untrusted
    from edgora.client.keys.wallet import Wallet as Wallet
    from edgora.client.maps.asynchronous import AsyncMap as AsyncMap
    from edgora.client.maps.blocking import Map as Map
    from edgora.client.maps.executor import Executor as Executor
    from edgora.client.maps.kernels import KernelResult as KernelResult
    from edgora.client.maps.progress import MapProgress as MapProgress
    from edgora.client.models.results import Box as Box
    from edgora.client.models.results import Label as Label
    from edgora.client.models.results import Outputs as Outputs
    from edgora.client.network.steps import Done as Done
    from edgora.client.network.steps import Tell as Tell
    from edgora.client.offload.asynchronous import AsyncOffloaded as AsyncOffloaded
    from edgora.client.offload.blocking import Offloaded as Offloaded
    from edgora.client.offload.calls import Placement as Placement
    from edgora.client.programs.plans import Plan as Plan
    from edgora.client.programs.program import Program as Program
    from edgora.client.programs.results import ProgramFailed as ProgramFailed
    from edgora.client.programs.results import Result as Result
    from edgora.client.sync import Client as Client
    from edgora.client.tasks.delivery import NoResult as NoResult
    from edgora.client.tasks.flow import Delivery as Delivery
    from edgora.client.tasks.flow import Ticket as Ticket
    from edgora.client.tasks.journal import Journal as Journal
    from edgora.client.tasks.journal import MemoryJournal as MemoryJournal
else:
    __getattr__, __dir__ = lazy_exports(globals())
