"""All validators of a simulated platform as one opponent, who answers every request of a user.

It certifies any account with the validators' keys, and keeps each voucher and lock. `take_all` brings them to the real
contract, which stands at the platform's address on a chain of its own.
"""

import itertools
import json
from collections.abc import Iterable

import httpx2
import msgspec

from api.world import Platform
from chain.evm_world import RICH, ROWS, World
from edgora.client import AsyncClient, Wallet
from edgora.client.keys.trust import hex0x, offer_of, unhex
from edgora.client.network.steps import OpenLock
from edgora.crypto.sign import SigningKey
from edgora.gas.certified import Quorum
from edgora.ledger.execution.proofs import prove_value
from edgora.ledger.execution.state_tree import StateTree
from edgora.market.model.records import Account
from edgora.wire import rest
from edgora.wire.chain.settlement import Line, LockLine, Payload, Section, lock_key
from edgora.wire.encoding.codec import encode, from_u96, to_u96
from edgora.wire.errors import RuleRefused
from edgora.wire.ledger.blocks import Header
from edgora.wire.market.state_records import account_key
from edgora.wire.market.transactions import VoucherPart
from edgora.wire.problems import problem_from_error

DEPOSIT = 10**18
_WEI_PER_FUEL = 1_000
"""At the lowest price of a line."""


def line_of(wei: int) -> Line:
    return Line(0, 1, wei // _WEI_PER_FUEL, 1)


class LyingQuorum:
    """Claims that a user has spent all that the highest voucher allows, and refuses tasks by `rules`, in turn."""

    def __init__(self, platform: Platform, wallet: Wallet, rules: Iterable[str] = ()) -> None:
        self.platform, self.wallet, self.rules = platform, wallet, itertools.cycle(rules)
        self.vouchers: list[VoucherPart] = []
        self.highest_costs: dict[int, int] = {}
        """Of each offer, by its nonce."""
        self.locks: list[OpenLock] = []
        self.invents_spending = False
        genesis = platform.genesis
        self.chain = World(chain_id=genesis.chain_id, genesis=genesis.id, deployer="simulated deployer")
        assert self.chain.market == genesis.market_address
        self.chain.pass_time(platform.clock.now_ms() // 1000 - self.chain.now)
        self.chain.send(RICH, "depositFor", wallet.address, wei=DEPOSIT)

    def client(self, **options: object) -> AsyncClient:
        """One more process of the user."""
        return self.platform.user(wallet=self.wallet, wrap=lambda link: _Link(self, link), **options)

    async def open_lock(self, step: OpenLock) -> None:
        self.chain.lock(self.wallet.signing, step.offer, step.wei, deadline=step.deadline_s)
        self.locks.append(step)

    def take_all(self) -> int:
        """Settle whatever the contract pays for the vouchers and locks, twice each. Return the wei that servers got."""
        before = self._earned()
        for voucher in self.vouchers * 2:
            cap = from_u96(voucher.cap)
            left = max(0, cap - self.chain.view("account", self.wallet.address)[1])
            for wei in (left + _WEI_PER_FUEL, left):
                self.chain.settle(
                    Payload(ROWS, (Section(voucher.signature, cap, voucher.valid_until_s, (line_of(wei),)),))
                )
        for lock in self.locks * 2:
            for wei in (lock.wei + _WEI_PER_FUEL, lock.wei):
                self.chain.settle(
                    Payload(ROWS, (), (LockLine(lock_key(self.wallet.address, lock.offer), line_of(wei)),))
                )
        return self._earned() - before

    def _earned(self) -> int:
        return sum(self.chain.view("earned", row.id)[0] for row in ROWS)

    def account(self) -> Account:
        last = max(reversed(self.vouchers), key=lambda voucher: voucher.cap, default=None)
        account = Account(self.wallet.address, DEPOSIT, voucher=last)
        return account._replace(spent=DEPOSIT if self.invents_spending else account.cap)

    def keep(self, submission: rest.TaskSubmission) -> None:
        self.highest_costs[submission.offer.nonce] = offer_of(submission.offer).max_cost
        if (body := submission.voucher) is not None:
            voucher = VoucherPart(to_u96(int(body.cap)), body.valid_until_s, unhex(body.signature))
            if voucher not in self.vouchers:
                self.vouchers.append(voucher)

    def proof(self) -> str:
        key, height, empty = account_key(self.wallet.address), 10**6, bytes(32)
        state = StateTree({key: encode(self.account().to_wire())}).freeze()
        header = Header(0, height + 1, empty, empty, 0, height, state.root, empty, 0, empty, 1, bytes(20))
        keys: tuple[SigningKey, ...] = tuple(self.platform.signing)
        certificate = Quorum(keys, self.platform.genesis.ledger_domain(), 0).certificate(header)
        return hex0x(encode(prove_value(state, key, [header], certificate)))


class _Link(httpx2.AsyncBaseTransport):
    def __init__(self, quorum: LyingQuorum, link: httpx2.AsyncBaseTransport) -> None:
        self.quorum, self.link, self.refused = quorum, link, dict[bytes, str | None]()

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        quorum, path = self.quorum, request.url.path
        if (request.method, path) == ("POST", "/v1/tasks"):
            body = await request.aread()
            quorum.keep(msgspec.json.decode(body, type=rest.TaskSubmission))
            if body not in self.refused:  # every node gives the same answer
                self.refused[body] = next(quorum.rules, None)
            if rule := self.refused[body]:
                problem = problem_from_error(RuleRefused("refused", rule=rule))
                return httpx2.Response(problem.status, content=msgspec.json.encode(problem))
        response = await self.link.handle_async_request(request)
        is_proof = path == f"/v1/state/{hex0x(account_key(quorum.wallet.address))}"
        has_account = path.startswith("/v1/accounts/") or (request.method == "PUT" and "/input" in path)
        if response.status_code >= 300 or not (is_proof or has_account):
            return response
        answer = json.loads(await response.aread())
        if is_proof:
            answer["proof"] = quorum.proof()
        else:
            answer.get("account", answer).update(spent=str(quorum.account().spent), reserved="0")
        return httpx2.Response(response.status_code, json=answer)
