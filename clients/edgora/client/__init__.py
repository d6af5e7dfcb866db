"""The SDK for a UE (a user's device). It needs only `edgora.wire` and `edgora.crypto`, and no server code.

    with Client("http://127.0.0.1:8100") as ue:
        order = order_for_kernel("sobel", Path("photo.png").read_bytes(), {})
        delivery = ue.compute(order)

The client's logic is written as flows: generators that do no I/O, but yield steps such as "send this request". A new
operation is a new flow, plus one line in each of the two clients. The JavaScript client (`../js`) has the same layout.

The two clients, which perform the steps:

steps           the steps that a flow can yield
sync, aio       the blocking and the asyncio client
shell           their common base class
hedging         when to ask a further node while an answer is late
connections     a small HTTP connection pool for `aio`

The flows, lowest layer first:

nodes           requests with failover between nodes
session         cached knowledge of the platform, and the queries that fetch it
orders          orders and their quotes
funding, exits  deposits and vouchers; withdrawing the deposit
inputs, offers  uploading a sealed input; turning an order into an offer
transactions    building transactions; cancelling and disputing
watch           following a task's state
delivery        fetching, verifying and opening a result
flow            submitting, cancelling and resuming; start reading here

What a UE verifies and keeps:

trust, proofs     verifying what nodes say; verifying a saved proof offline
wallet, keystore  the keys; key files protected by a passphrase
ticket, journal   what is kept about a task; the file in which that survives a crash

From files to orders, and from results to files:

kernels                        building orders
kernel_inputs, kernel_outputs  each bundled kernel's formats
kernel_checks                  recomputing a result without WASM
images, tiles                  decoding pictures; cutting a large one into several tasks
split                          splitting one kernel call between a server and the device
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
