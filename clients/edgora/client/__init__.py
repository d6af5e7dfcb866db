"""The SDK for a UE (a user's device). It needs only `edgora.wire` and `edgora.crypto`, and no server code.

    with Client("http://127.0.0.1:8100") as ue:
        order = order_for_kernel("sobel", Path("photo.png").read_bytes(), {})
        delivery = ue.compute(order)

The client's logic is written as flows: generators that do no I/O, but yield steps such as "send this request" (see
`flow` and `steps`). The blocking client in `sync` and the asyncio client in `aio` perform the steps. The JavaScript
client (`../js`) has the same layout.

    nodes, session    failover between nodes, with typed errors; cached knowledge of the platform
    orders, funding   orders and their prices; deposits and vouchers
    exits, keystore   withdrawing the deposit; key files protected by a passphrase
    offers, inputs    turning an order into an offer; uploading its sealed input
    delivery, watch   fetching, verifying and opening a result; following a task's state
    trust, proofs     verifying what nodes say; verifying a saved proof offline
    wallet, journal   the keys; the records that must survive a crash
    kernels, images   converting files to inputs, and results to files
    kernel_checks, split recomputing results without WASM; splitting one kernel call into two
"""

from edgora.client.aio import AsyncClient
from edgora.client.flow import Delivery, Ticket
from edgora.client.journal import Journal, MemoryJournal
from edgora.client.orders import Order, Quote
from edgora.client.steps import Done, Tell
from edgora.client.sync import Client
from edgora.client.trust import Trust, Untrusted
from edgora.client.wallet import Wallet

__all__ = [
    "AsyncClient",
    "Client",
    "Delivery",
    "Done",
    "Journal",
    "MemoryJournal",
    "Order",
    "Quote",
    "Tell",
    "Ticket",
    "Trust",
    "Untrusted",
    "Wallet",
]
