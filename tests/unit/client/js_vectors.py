"""What the Python client makes of given things, as JSON: the client in JavaScript must make the same of them."""

import base64
import dataclasses
import io
import random
import struct
from collections.abc import Callable, Iterator
from typing import Any

import msgspec
from PIL import Image

from edgora.client import Untrusted
from edgora.client.account.orders import Order
from edgora.client.kernels import from_kernel_output, order_for_kernel, order_for_module
from edgora.client.keys.trust import Trust, hex0x, offer_body
from edgora.client.proofs import ProofItem
from edgora.client.tiles import Tiles
from edgora.crypto.files import SealedBytes
from edgora.crypto.results import result_secret, seal_result
from edgora.crypto.seal import ContentKey, Context, result_digest, salted_digest, seal
from edgora.wire.chain.settlement import Voucher
from edgora.wire.consortium.genesis import Genesis, as_region, with_work_rounds
from edgora.wire.encoding.codec import encode, to_u96
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import keccak, merkle_path, merkle_root
from edgora.wire.errors import EdgoraError
from edgora.wire.ledger.blocks import Header, Kind, Receipt, ReceiptProof, SignedTx, Tx, TxProof, tx_leaves
from edgora.wire.market.transactions import FileRef, LongOffer, Offer, ResultHash, TaskPayload, VoucherPart
from edgora.wire.market.work import WorkParams
from edgora.wire.tasks.files import CHUNK_BYTES
from edgora.wire.tasks.inputs import Extent, InputFile, ProgramInput
from edgora.wire.units import Address
from support.platforms.consortium import Consortium
from support.platforms.embedded import ECHO, binary
from unit.client.account.test_quote import INFO, WALLET, asked_for, server
from unit.client.account.test_working_rules import STATES, refusal_of
from unit.client.attempt_vectors import ladders, losses, vouchers
from unit.client.certified import WORLD, certificate, handover, listed
from unit.client.nearness_vectors import nearness

Json = dict[str, Any]
OUTPUT = b"what came of it"


def _told(make: Callable[[], Any]) -> Json:
    """What it gives, or how it refuses."""
    try:
        return {"made": make()}
    except EdgoraError as error:
        return {"refused": {"code": error.code, "detail": error.detail, "field": error.field, "fix": error.fix}}


# ---- keys, offers, seals ---------------------------------------------------------------------------------------------


def offer() -> Offer:
    return Offer(
        ue=WALLET.address,
        nonce=2**62 + 1,
        module_digest=keccak(b"module"),
        input_digest=keccak(b"input"),
        input_octets=5,
        output_octets=2**24,
        memory_pages=300,
        fuel_limit=2**40,
        price=24,
        desired_ms=1_000,
        deadline_ms=1_790_000_000_000,
        result_key=WALLET.sealing.public.digest,
        key_commit=bytes(32),
        source=2,
        flags=1,
    )


def signed(domain: Domain, market: Domain) -> Json:
    """An offer on its way to the ledger, each step of it."""
    voucher = VoucherPart(
        to_u96(10**20), 1_800_000_000, WALLET.signing.sign(Voucher(10**20, 1_800_000_000).digest(market))
    )
    payload = encode(TaskPayload(offer(), bytes(65), voucher))
    tx = Tx(Kind.TASK, WALLET.address, 0, 300, 2**33, payload)
    return {
        "task": hex0x(offer().digest(market)),
        "voucher": hex0x(voucher.signature),
        "payload": hex0x(payload),
        "digest": hex0x(tx.digest(domain)),
        "signature": hex0x(WALLET.signing.sign(tx.digest(domain))),
    }


def sealed(genesis_id: bytes, chain_id: int, plaintext: bytes) -> Json:
    """Something that is sealed to the wallet, as a result is."""
    context = Context(chain_id, genesis_id, WALLET.address, offer().nonce, offer().module_digest)
    envelope, _ = seal(plaintext, [WALLET.sealing.public], context, random.Random(1).randbytes)
    return {"envelope": envelope.to_jwe(), "digest": hex0x(envelope.cipher_digest), "plaintext": hex0x(plaintext)}


def sealed_result(genesis_id: bytes, chain_id: int, output: bytes, nonce: int | None = None) -> Json:
    """The same as a result of today's servers, which opens without the wallet's key."""
    key, task = ContentKey(bytes(range(32))), keccak(b"task")
    digest, secret = result_digest(key, 0, output), result_secret(key)
    context = Context(chain_id, genesis_id, WALLET.address, nonce or offer().nonce, offer().module_digest)
    envelope = seal_result(output, digest, secret, task, WALLET.sealing.public, context)
    parts = {"digest": digest, "secret": secret, "salt": key.result_salt, "task": task, "output": output}
    return {"envelope": envelope.to_jwe(), **{name: hex0x(part) for name, part in parts.items()}}


# ---- certified results -----------------------------------------------------------------------------------------------


def certified(
    world: Consortium, task: bytes, cipher: bytes, digest: bytes | None = None, epoch: int = 0
) -> list[ProofItem]:
    """Proofs that server 2 filed a result for this task: the last of three transactions, two blocks below a certificate."""
    digest = digest or result_digest(ContentKey(bytes(32)), 0, OUTPUT)
    filed = Tx(Kind.RESULT_HASH, world.signing[2].address, 0, 7, 99, encode(ResultHash(task, 0, digest, 1234, cipher)))
    name = filed.digest(world.domain)
    tx = SignedTx(filed, world.signing[2].sign(name))
    receipt = Receipt(name, 5, 2, 0, b"\x00\x04")
    leaves = [b"one", b"two", *tx_leaves([tx], [name])]
    receipts = [b"one", b"two", receipt.struct_hash()]
    first = Header(
        epoch, 5, bytes(32), merkle_root(leaves), 3, 5, bytes(32), merkle_root(receipts), 3, bytes(32), 1, bytes(20)
    )
    last = Header(epoch, 6, first.hash, bytes(32), 0, 5, bytes(32), bytes(32), 0, bytes(32), 2, bytes(20))
    rest = ((first, last), certificate(last))
    proofs: dict[Any, Any] = {
        "tx": TxProof(tx, 2, tuple(merkle_path(leaves, 2)), *rest),
        "receipt": ReceiptProof(receipt, 2, tuple(merkle_path(receipts, 2)), *rest),
    }
    return [
        ProofItem(name="RESULT_HASH", kind=kind, tx_hash=hex0x(name), proof=hex0x(encode(proof)))
        for kind, proof in proofs.items()
    ]


def judged(world: Consortium) -> Iterator[Json]:
    """Good proofs, and the same with single bits changed: what the Python client says of each."""
    trust, task, cipher = Trust(world.genesis), keccak(b"task"), keccak(b"cipher")
    good = certified(world, task, cipher)
    draw = random.Random(3)
    for number in range(15):
        proofs = list(good)
        if number:
            place = number % 2
            octets = bytearray.fromhex(good[place].proof[2:])
            octets[draw.randrange(len(octets))] ^= 1 << draw.randrange(8)
            proofs[place] = msgspec.structs.replace(good[place], proof=hex0x(octets))
        try:
            found = trust.certified_result(task, cipher, proofs)
            said = None if found is None else [found.executor, found.fuel_used, found.height]
        except Untrusted as error:
            said = error.detail.partition(": ")[0]
        except EdgoraError:
            said = "refused"
        yield {"task": hex0x(task), "cipher": hex0x(cipher), "proofs": proofs, "said": said}


def later_epochs(world: Consortium) -> Json:
    """A result that was certified in epoch 2, how the epochs before it ended, and handovers that prove nothing."""
    task, cipher, first = keccak(b"task"), keccak(b"cipher"), handover(0)
    false = {
        "names other validators": msgspec.structs.replace(first, members=first.members[::-1]),
        "is of a later epoch": handover(1),
        "is signed by too few": msgspec.structs.replace(
            first, certificate=msgspec.structs.replace(first.certificate, bitmap=0b110)
        ),
    }
    return {
        "task": hex0x(task),
        "cipher": hex0x(cipher),
        "proofs": certified(world, task, cipher, epoch=2),
        "old": certified(world, task, cipher),
        "handovers": [hex0x(encode(handover(ended))) for ended in range(2)],
        "false": {name: hex0x(encode(each)) for name, each in false.items()},
    }


# ---- orders ----------------------------------------------------------------------------------------------------------


def _order(order: Order) -> Json:
    return {
        "module": hex0x(keccak(order.module)),
        "plaintext": hex0x(keccak(order.plaintext)),
        "limits": [order.fuel_limit, order.output_octets, order.memory_pages],
    }


def _png(mode: str, width: int, height: int, octets: bytes) -> bytes:
    file = io.BytesIO()
    Image.frombytes(mode, (width, height), octets).save(file, "PNG", compress_level=1)
    return file.getvalue()


def pictures() -> Iterator[Json]:
    """Pictures as files for Python, and as pixels for JavaScript."""
    draw = random.Random(5)
    wide = struct.pack("<2000I", *range(2000)) * 400  # gray, 2000 x 1600: more than one task may have
    for kernel, options, mode, width, height, octets in (
        ("sobel", {}, "L", 7, 5, draw.randbytes(35)),
        ("sobel", {}, "RGB", 7, 5, draw.randbytes(105)),
        ("blur", {}, "RGBA", 64, 64, draw.randbytes(4 * 64 * 64)),
        ("blur", {"radius": "0x3"}, "RGB", 9, 8, draw.randbytes(216)),
        ("blur", {"radius": 8}, "RGB", 9, 8, draw.randbytes(216)),
        ("blur", {"radius": 65}, "RGB", 90, 80, draw.randbytes(21600)),
        ("sobel", {"width": 3}, "L", 7, 5, draw.randbytes(35)),
        ("sobel", {}, "L", 2000, 1600, wide),
        ("blur", {"radius": 20}, "L", 2000, 1600, wide),
    ):
        file = _png(mode, width, height, octets)

        def orders(kernel: str = kernel, file: bytes = file, options: Any = options) -> list[Json]:
            return [_order(order) for order in Tiles(kernel, file, options)]

        pixels = {"width": width, "height": height, "data": base64.b64encode(octets).decode()}
        yield {"kernel": kernel, "args": options, "pixels": pixels, **_told(orders)}


def calls() -> Iterator[Json]:
    """Calls of kernels that take no picture."""
    token = b'{"root": "0x%s", "token": "%s", "owner": "%s", "index": 0, "count": 2, "path": ["%s"], "metadata": "\xc3\xa4"}'
    cases: list[tuple[str, bytes, dict[str, Any]]] = [
        ("matmul", b"", {}),
        ("matmul", b"", {"m": 3, "k": 2, "n": 5, "seed": 2**60}),
        ("matmul", b"", {"m": -100}),
        ("matmul", b'{"a": [[1, 2.5]], "b": [[3], [4e-3]]}', {}),
        ("matmul", b'{"a": [[1, 2]], "b": [[3]]}', {}),
        ("matmul", b'{"a": [[1], [2, 3]], "b": [[3]]}', {}),
        ("matmul", b'{"a": [[1]], "b": [[3]]}', {"m": 2}),
        ("hashpuzzle", b"header", {}),
        ("hashpuzzle", b"header", {"bits": 20, "start": "17"}),
        ("hashpuzzle", b"header", {"bits": 65}),
        ("hashpuzzle", b"header", {"bits": -1}),
        ("nftcheck", token % (b"11" * 32, b"22" * 32, b"33" * 20, b"44" * 32), {}),
        ("nftcheck", token % (b"11" * 31, b"22" * 32, b"33" * 20, b"44" * 32), {}),
        ("nftcheck", token % (b"11" * 32, b"22" * 32, b"0x46C7fd0aA33F134eEF2Ad70eC0E2FB99C62A2f30", b"44" * 32), {}),
        ("nftcheck", token % (b"11" * 32, b"22" * 32, b"0x46C7fd0aA33F134eEF2Ad70eC0E2FB99C62A2f31", b"44" * 32), {}),
        ("spin", b"", {"rounds": 1000, "seed": 2**64 - 1}),
        ("spin", b"", {"turns": 1000}),
        ("spin", b"", {"rounds": "many"}),
        ("cachemiss", b"", {}),
        ("cachemiss", b"", {"pages": 10**9}),
        ("sober", b"", {}),
    ]
    for kernel, file, options in cases:
        args = {name: str(value) for name, value in options.items()}

        def order(kernel: str = kernel, file: bytes = file, args: Any = args) -> list[Json]:
            return [_order(order_for_kernel(kernel, file, args))]

        yield {"kernel": kernel, "args": args, "file": file.decode(), **_told(order)}


def modules() -> Iterator[Json]:
    """Modules of a user's own."""
    cases: list[tuple[bytes, int | None]] = [
        (binary(ECHO), None),
        (binary(ECHO), 20),
        (binary(ECHO), 3),
        (b"(module)", None),
    ]
    for wasm, pages in cases:

        def order(wasm: bytes = wasm, pages: int | None = pages) -> list[Json]:
            limits: Any = {"fuel_limit": 1000, "output_octets": 64, "memory_pages": pages}
            return [_order(order_for_module(wasm, b"data", {"args": " one  two"}, **limits))]

        yield {"wasm": hex0x(wasm), "pages": pages, **_told(order)}


def quotes() -> Iterator[Json]:
    """What servers would take for an order."""
    cheap, dear = server(0, ask=100), server(1, ask=140)
    strangers = [dataclasses.replace(server(n, ask=1), signer=hex0x(bytes([n]) * 20), audits=False) for n in (4, 5, 6)]
    for servers, wishes in (
        ([cheap, dear], {}),
        ([cheap, dear, *strangers], {}),
        ([cheap, dear], {"max_price": 120}),
        ([cheap, dear], {"max_price": 90}),
        ([cheap, server(2, keys=False)], {"fuel_limit": 10**10}),
        ([cheap, dear], {"fuel_limit": 6 * 10**8}),
        ([cheap, server(1, ask=10**6), server(2, ask=130)], {}),
        ([server(1, ask=10**6), cheap], {"plaintext": bytes(2**20)}),
        ([cheap, dear], {"patience_ms": 9}),
        ([cheap, dear], {"fuel_limit": 0}),
        ([cheap, dear], {"plaintext": bytes(2**20 + 1)}),
        ([cheap, dear], {"gas_price": 1_000}),
        ([cheap, dear], {"gas_price": 100_000}),
    ):
        seen = asked_for(servers, **wishes)

        def terms(seen: Any = seen) -> Json:
            found = seen.value()
            return {
                "source": found.source,
                "price": found.price,
                "most": found.max_price,
                "maximum": str(found.maximum),
                "settling": str(found.settling),
                "times": [found.expected_ms, found.desired_ms, found.patience_ms],
                "servers": found.servers,
                "refusals": found.refusals,
            }

        told = {name: len(value) if isinstance(value, bytes) else value for name, value in wishes.items()}
        yield {"servers": servers, "proof": listed(servers).proof, "wishes": told, **_told(terms)}


def results() -> Iterator[Json]:
    """Outputs of kernels, and what the command line writes of them."""
    for kernel, output in (
        ("matmul", struct.pack("<II4d", 2, 2, 1.5, -2, 3e-7, 4)),
        ("hashpuzzle", struct.pack("<IQQ32s", 1, 266, 265, keccak(b"x"))),
        ("nftcheck", b"\x01" + keccak(b"1") + keccak(b"2") + keccak(b"3")),
        ("spin", struct.pack("<Q", 17)),
    ):
        yield {
            "kernel": kernel,
            "output": hex0x(output),
            "value": msgspec.json.decode(from_kernel_output(kernel, output)[0]),
        }


def program(market: Domain) -> Json:
    """A long offer, a file of two chunks, a program's input, and the digest of an output that is hashed first."""
    files = (FileRef(keccak(b"file"), 2**31), FileRef(bytes(32), 0))
    long = LongOffer.of(offer(), fine_price=1_001, run_ms=600_000, runs=2, module_bytes=9, runtime="wasi", files=files)
    paths = (InputFile("a/\u00fc", Extent(0, 0, 3)), InputFile("b", Extent(1, 0, 0)))
    env = ("A=b", f"EDGORA_SALT={2**100 + 255:032x}")
    return {
        "offer": {**msgspec.to_builtins(offer_body(long)), "nonce": str(long.nonce)},
        "packed": hex0x(encode(long)),
        "task": hex0x(long.digest(market)),
        "max_cost": str(long.max_cost),
        "file": hex0x(SealedBytes(b"7" * (CHUNK_BYTES + 1), bytes(32)).manifest.id),
        "input": hex0x(ProgramInput(("task", "two words"), env, b"in", paths, (bytes(32), b"")).pack()),
        "large": hex0x(salted_digest(bytes(32), 1, bytes(2**24 + 1))),
    }


def _placed(genesis: Genesis) -> list[str]:
    """A genesis document, its id, and where its contract stands."""
    return [hex0x(part) for part in (encode(genesis), genesis.id, genesis.market_address)]


def vectors(key_file: str) -> bytes:
    """All of them."""
    world = WORLD
    genesis = world.genesis
    working, shared = with_work_rounds(genesis, WorkParams()), Address(b"\7" * 20)
    longer = {
        "with work rounds": working,
        "in a region": as_region(genesis, shared),
        "with work rounds in a region": as_region(working, shared),
    }
    return msgspec.json.encode(
        {
            "key": key_file,
            "address": hex0x(WALLET.address),
            "genesis": hex0x(encode(genesis)),
            "genesis_id": hex0x(genesis.id),
            "longer": {name: _placed(document) for name, document in longer.items()},
            "offer": {**msgspec.to_builtins(offer_body(offer())), "nonce": str(offer().nonce)},
            "signed": signed(genesis.ledger_domain(), genesis.market_domain()),
            "sealed": sealed(genesis.id, genesis.chain_id, b"\x00secret" * 1000),
            "result": sealed_result(genesis.id, genesis.chain_id, b"\x00output" * 1000),
            "small_result": sealed_result(genesis.id, genesis.chain_id, b"output", nonce=5),  # a nonce that JSON keeps
            "judged": list(judged(world)),
            "later_epochs": later_epochs(world),
            "pictures": list(pictures()),
            "calls": list(calls()),
            "modules": list(modules()),
            "info": INFO,
            "nearness": list(nearness()),
            "losses": list(losses()),
            "ladders": list(ladders()),
            "vouchers": list(vouchers()),
            "quotes": list(quotes()),
            "rules": {**STATES, "refusals": {str(version): refusal_of(version) for version in (8, 9)}},
            "results": list(results()),
            "program": program(genesis.market_domain()),
        }
    )
