"""The SDK against four nodes, one of which cheats its users: with a result that does not open, with an input that it keeps."""

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest
import pytest_asyncio
from msgspec import structs

from api.world import ADVERT, PARAMS, Platform
from edgora.client import Order
from edgora.client.network.steps import Tell
from edgora.lab.platform_sim.echo_runner import WASM
from edgora.node.data.peers import decode_request
from edgora.ports.faults import Lie
from edgora.wire.chain.settlement import decode_payload
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused
from edgora.wire.market.events import TaskAssigned
from edgora.wire.tasks.inputs import TaskInput
from edgora.wire.tasks.peer import GetInputShared, Refusal

pytestmark = pytest.mark.asyncio(loop_scope="module")
ORDER = Order(
    module=WASM,
    plaintext=TaskInput(b"", b"hello").pack(),
    fuel_limit=10_000_000,
    output_octets=4_096,
    memory_pages=16,
    verify=False,
)


class User:
    """An SDK client of a platform in this process."""

    def __init__(self, platform: Platform) -> None:
        self.platform, self.told = platform, list[Tell]()
        self.client = platform.user(on_progress=self.told.append)
        self.wallet = self.client.session.wallet

    def money(self) -> tuple[int, int]:
        account = self.platform.ledger.market.account(self.wallet.address)
        assert account is not None
        return account.balance, account.reserved


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def user(platform: Platform) -> AsyncIterator[User]:
    """Of a platform that audits nothing by itself."""
    found = User(platform)
    await found.client.fund(10**18)
    yield found
    await found.client.aclose()


async def test_a_result_that_does_not_open_is_disputed_before_it_is_paid(user: User) -> None:
    before, platform = user.money(), user.platform
    platform.lies = dict.fromkeys(range(4), Lie.FALSE_SEAL)
    ticket = await user.client.submit(ORDER)
    await platform.until(lambda: platform.state("0x" + ticket.task.hex()) == "DONE")
    platform.lies.clear()  # the auditors are honest
    with pytest.raises(Refused, match="disputed: the auditors found another result"):
        await user.client.deliver(ticket)
    assert [tell.stage for tell in user.told].count("disputed") == 1
    assert user.money() == before


async def test_the_next_result_opens_and_is_paid(user: User) -> None:
    answer = await user.client.compute(ORDER)
    assert answer.output == b"olleh"
    assert (await user.client.finish(answer.task)).amount == str(answer.cost)


async def test_an_input_that_its_source_keeps_comes_from_the_client() -> None:
    dear = ADVERT.model_copy(update={"ask": 90})
    params = structs.replace(PARAMS, audit_bps=0)  # an auditor's pay would be a second line
    async with Platform(adverts=(ADVERT, ADVERT, ADVERT, dear), params=params) as platform:
        user, honest = User(platform), platform.ledger.handlers[3]

        async def refuses(caller: int, request: bytes) -> bytes:
            asks_for_input = isinstance(decode_request(request), GetInputShared)
            return encode(Refusal("refused", "it is mine")) if asks_for_input else await honest(caller, request)

        platform.ledger.handlers[3] = refuses
        await user.client.fund(10**18)
        answer = await user.client.compute(replace(ORDER, source=3, price=100))
        assert (answer.output, answer.executor != 3) == (b"olleh", True)
        assert "brought" in {tell.stage for tell in user.told}
        await user.client.finish(answer.task)
        await user.client.aclose()
        paid = decode_payload(platform.chain.payloads[-1], 4)
        (line,) = paid.sections[0].lines
        assert (paid.servers[line.receiver].id, paid.servers[line.executor].id) == (3, answer.executor)
        assert [event.executor for event in platform.events(TaskAssigned)] == [answer.executor] * 2
