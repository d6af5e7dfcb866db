"""Measures the calls by which a server changes its keys or leaves, and by which a consortium ends."""

import msgspec

from edgora.crypto.sign import SigningKey
from edgora.gas.testbed import Testbed, contract_parameters
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import quorum


async def measure_stakes(testbed: Testbed) -> None:
    """Add these rows to the testbed's table. The chain is left as it was."""
    for measure in (_measure_leaving, _measure_request, _measure_order):
        async with testbed.revert_afterwards():
            await measure(testbed)


async def _record(testbed: Testbed, name: str, key: SigningKey, function: str, *arguments: object) -> None:
    await testbed.advance_time()
    await testbed.record_gas(name, await testbed.chain.transact(key, function, *arguments))


async def _new_seller(testbed: Testbed) -> tuple[SigningKey, int]:
    """Register a server that is no validator. Return its key, which also owns it, and its id."""
    key, validators = SigningKey.derived("gas seller"), testbed.quorum.keys
    await testbed.fund(key.address)
    await testbed.advance_time()
    await testbed.chain.register(key, key.address, keccak(key.address), contract_parameters(validators).min_stake)
    return key, len(validators)


async def _measure_leaving(testbed: Testbed) -> None:
    seller, number = await _new_seller(testbed)
    await _record(testbed, "set_meta", seller, "setMeta", number, keccak(b"gas key document"))
    await _record(testbed, "unbond_seller", seller, "unbond", number)
    await testbed.advance_time(contract_parameters(testbed.quorum.keys).unbond_delay_s)
    await _record(testbed, "withdraw_stake", seller, "withdrawStake", number)
    await _record(testbed, "unbond_validator", testbed.quorum.keys[1], "unbond", 1)


async def _measure_request(testbed: Testbed) -> None:
    seller, number = await _new_seller(testbed)
    await _record(testbed, "request_end", seller, "requestEnd", number)
    # A minute later, since ganache's clock runs on by itself.
    header = msgspec.structs.replace(testbed.quorum.header(2_047), time_ms=1_000 * (testbed.now_s + 60))
    certificate = testbed.quorum.certificate(header)
    answer = header.packed(), certificate.vote.view, certificate.bitmap, b"".join(certificate.signatures)
    await _record(testbed, "answer_end", testbed.relayer, "answerEnd", *answer)


async def _measure_order(testbed: Testbed) -> None:
    """Measure the vote that completes a quorum."""
    keys = testbed.quorum.keys
    last = quorum(len(keys)) - 1
    for number in range(last):
        await testbed.advance_time()
        await testbed.chain.transact(keys[number], "requestEnd", number)
    await _record(testbed, "order_end", keys[last], "requestEnd", last)
