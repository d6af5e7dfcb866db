"""Registers this server on the contract, and checks that the contract is ours (ledger.md 22, contracts.md 7, 13).

The contract reserves id i for validator i of the genesis document. Any other server gets the next free id. A contract
of the first release assigns ids in the order of registration, so with that contract a server waits for its turn. If the
contract has unexpected code, or another id for our signer, it belongs to another deployment and the node stops.
The deployment file comes from whoever deployed, so a stake also needs code and a creation that are known or accepted.

A key document lists a server's URLs and public keys. If the server has a new one, this duty sends its hash to the
contract. The new document takes effect once the validators have attested the change.
"""

import asyncio
import logging

from edgora.contracts.known import check_contract
from edgora.node.chain.creation import CreationSearch
from edgora.node.view.member import Member
from edgora.ports.chain import Chain, FeeAboveCap, OtherDeployment
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.troubles import Trouble

_log = logging.getLogger("edgora.duty.registration")
POLL_S = 0.5
"""The polling interval."""
MAX_BACKOFF_S = 60.0
"""The cap of the exponential backoff after failures."""
WEI_PER_GWEI = 10**9


def _index_hint(index: int) -> str:
    """Return the advice for an operator whose node runs under another id than `index`, the contract's."""
    return (
        f"a server that the genesis document does not name runs with `--index {index}`; else it is another deployment"
    )


class Registration:
    """Registers this server once. Its id is also called its index."""

    name = "registration"

    def __init__(
        self,
        member: Member,
        chain: Chain,
        meta_hash: bytes,
        code_hash: bytes | None,
        accept_code: str = "",
        contract_block: int = 0,
        creation: CreationSearch | None = None,
    ) -> None:
        """`meta_hash` is the hash of our key document. The contract's code must hash to `code_hash`, if given.

        `accept_code` is the hash of unknown code that may have our stake. `contract_block` is said to have created it,
        until `creation` knows better.
        """
        self._creation = creation
        self._accept_code, self._contract_block = accept_code, contract_block
        self._member, self._chain, self._meta_hash, self._code_hash = member, chain, meta_hash, code_hash
        self.says = "not started"
        """The status line for /v1/status."""
        self._obstacle: Trouble | None = None
        """The last refusal, by the contract, the chain or the cap on fees."""
        self._refusal_prefix = ""
        """How `says` begins if the current call to the chain is refused."""
        self._attempt_failed = False
        """Whether the last attempt ended in an error. An attempt that only has to wait causes no backoff."""

    async def run(self) -> None:
        """Wait for the contract, register when it is our turn, then idle until cancelled."""
        delay_s = POLL_S
        while not await self._try():
            await asyncio.sleep(delay_s)
            delay_s = min(2 * delay_s, MAX_BACKOFF_S) if self._attempt_failed else POLL_S
        await asyncio.Event().wait()

    @property
    def progress(self) -> Trouble:
        """The status line as the cause of a delay, with the fix if the line names an obstacle."""
        return self._obstacle if self._obstacle and self.says == str(self._obstacle) else Trouble(self.says)

    async def _try(self) -> bool:
        """Make one attempt to register. Return whether the registration is complete."""
        self._attempt_failed = True
        try:
            is_deployed = await self.check()
            done = is_deployed and await self._ensure_registered()
        except FeeAboveCap as error:
            self._obstacle = Trouble(f"fees are above this node's cap: {error.detail}", error.fix or "")
            self.says = str(self._obstacle)
        except Unavailable as error:
            self.says = f"the chain is unreachable: {error.detail}"
        except Refused as error:
            self._obstacle = Trouble(f"{self._refusal_prefix}: {error.detail}", error.fix or "")
            self.says = str(self._obstacle)
            _log.warning("the contract or the chain refuses", extra={"detail": self.says})
        else:
            self._attempt_failed = False
            return done
        return False

    async def check(self) -> bool:
        """Return whether the contract is deployed. Raises OtherDeployment if its code or the chain id is not as expected."""
        genesis = self._member.genesis
        chain_id = await self._chain.chain_id()
        if chain_id != genesis.chain_id:
            raise OtherDeployment(f"the chain has id {chain_id}, the genesis document names {genesis.chain_id}")
        code_hash = await self._chain.code_hash(genesis.market_address)
        if code_hash is None:
            self.says = f"waits for the contract at 0x{genesis.market_address.hex()}"
            return False
        if self._code_hash is not None and code_hash != self._code_hash:
            raise OtherDeployment(
                f"the contract's code hash is 0x{code_hash.hex()}, the deployment says 0x{self._code_hash.hex()}: "
                "this is another contract or another version"
            )
        return True

    async def _ensure_registered(self) -> bool:
        """Return whether the chain knows this server. If it does not, register once our id is the next one."""
        chain = self._chain
        signer, index = self._member.signer, self._member.index
        chain_index = await chain.server_of(signer.address)
        if chain_index is not None:
            if chain_index != index:
                raise OtherDeployment(
                    f"the chain knows our signer as server {chain_index}, this node runs as {index}",
                    fix=_index_hint(chain_index),
                )
            self.says = f"registered as server {chain_index}"
            await self._update_key_document()
            return True
        on_ledger = self._member.market.server(index)
        if on_ledger is not None and on_ledger.registered:
            self.says = "the ledger knows our registration and the chain does not: it was reset, rolled back or swapped"
            return False  # do not pay a second stake
        self._refusal_prefix = "our registration is refused"
        genesis = self._member.genesis
        found_block = None if self._creation is None else self._creation.block
        await check_contract(genesis, chain, self._accept_code, found_block or self._contract_block)
        stake = genesis.min_stake_gwei * WEI_PER_GWEI
        offered_id = await chain.offered_id(signer.address, stake)
        if offered_id > index:
            if await chain.server_of(signer.address) is not None:  # one that we sent before a restart was just mined
                return False
            raise OtherDeployment(
                f"the contract offers id {offered_id} to us, server {index}: id taken by another",
                fix=_index_hint(offered_id),
            )
        if offered_id < index:
            self.says = f"waits for server {offered_id} to register first"
            return False
        await chain.register(signer, signer.address, self._meta_hash, stake)
        _log.info("registered", extra={"server": index})
        return False  # the next attempt checks the id that we got

    async def _update_key_document(self) -> None:
        """Send the hash of our key document to the contract, if it has another one."""
        signer, index = self._member.signer, self._member.index
        on_chain = await self._chain.server(index)
        if on_chain is None or on_chain.meta_hash == self._meta_hash:
            return
        self._refusal_prefix = f"registered as server {index}, but its new key document is refused"
        if on_chain.owner != signer.address:
            detail = f"only its owner 0x{on_chain.owner.hex()} may name a new key document"
            fix = "have the owner run `edgora server meta`, or call"
            raise Refused(detail, fix=f"{fix} setMeta({index}, 0x{self._meta_hash.hex()})")
        nonce = await self._chain.wait_for_pending(signer.address)  # we may have sent it before a restart
        if await self._chain.server(index) != on_chain:
            await self._update_key_document()
            return
        await self._chain.set_meta(signer, index, self._meta_hash, nonce)
        _log.info("told the contract of a new key document", extra={"server": index})
