"""The data that a UE keeps about a task until delivery: in memory, and in the journal, a file that survives a crash."""

from dataclasses import dataclass
from typing import Any

import msgspec

from edgora.client.keys.trust import hex0x, offer_of, unhex
from edgora.foundation.decoding import prepared
from edgora.wire import rest
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import Offer
from edgora.wire.units import OfferId


@dataclass(frozen=True, slots=True)
class Ticket:
    """A submitted task, with everything needed to verify and open its result. Pass it to `deliver`."""

    task: OfferId
    """The task's id."""
    offer: Offer
    salt: bytes
    """The salt needed to check an output against the result digest. Derived from the key that encrypts the input."""
    tx_hash: bytes
    """The hash of the TASK transaction that submits the offer."""
    label: str
    """The name of the bundled kernel that the task runs. Empty for your own program."""
    fields: dict[str, Any]
    """The ticket as it is stored in the journal."""
    secret: bytes | None = None
    """The secret that opens the sealed result (`crypto.results`). None in tickets of the first release."""

    @property
    def body(self) -> bytes:
        """The signed submission, as it is sent."""
        submission: str = self.fields.get("submission", "")
        return submission.encode()

    @property
    def submission(self) -> rest.TaskSubmission:
        return msgspec.json.decode(self.body, type=prepared(rest.TaskSubmission))


def ticket_of(task: bytes, fields: dict[str, Any]) -> Ticket:
    """Rebuild a ticket from its journal entry. Raises Refused if the task was never signed."""
    if "submission" not in fields:
        raise Refused(f"task {hex0x(task)} was never signed; submit it again", field="task")
    submission = msgspec.json.decode(fields["submission"], type=prepared(rest.TaskSubmission))
    secret = fields.get("secret")
    return Ticket(
        task=OfferId(task),
        offer=offer_of(submission.offer),
        salt=unhex(fields["salt"]),
        tx_hash=unhex(fields["tx_hash"]),
        label=fields.get("label", ""),
        fields=fields,
        secret=None if secret is None else unhex(secret),
    )
