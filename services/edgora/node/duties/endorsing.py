"""Files the signature with which a wallet answers for this seller's key (market.md 3)."""

import asyncio

from edgora.crypto.sign import recover
from edgora.node.view.member import Member
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import refusal_numbers, refusal_sentence
from edgora.wire.market.votes import Endorsed, Endorsement

_POLL_S = 1.0


class Endorsing:
    """The `Duty` that files ENDORSE. It does so in an open consortium too, which may approve the wallet and close."""

    name = "endorsement"

    def __init__(self, member: Member, signature: bytes) -> None:
        self._member = member
        digest = Endorsed(member.signer.address).digest(member.genesis.ledger_domain())
        self._endorsement = Endorsement(recover(digest, signature), signature)
        self.says = "not started"

    async def run(self) -> None:
        member, wanted = self._member, self._endorsement
        while True:
            if member.market.execution.state.endorsements.get(member.index) == wanted:
                self.says = f"the wallet 0x{wanted.wallet.hex()} has signed this server's key"
            elif (outcome := member.predict(Kind.ENDORSE, wanted)).code:
                self.says = f"not filed: {refusal_sentence(outcome.code, refusal_numbers(outcome.output))}"
            else:
                await member.submit_tx(Kind.ENDORSE, wanted)
            await asyncio.sleep(_POLL_S)
