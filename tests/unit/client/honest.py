"""A platform of four honest nodes that computes whatever it is given, as far as a client sees it."""

from typing import Any

import msgspec

from edgora.client.keys.trust import hex0x, offer_of
from edgora.client.network.steps import Http, Reply
from edgora.crypto.results import result_secret, seal_result
from edgora.crypto.seal import Context, Envelope, open_sealed, result_digest
from edgora.wire import rest
from edgora.wire.market.transactions import Offer, Stored
from unit.client.account.test_funding import account
from unit.client.account.test_quote import INFO, WALLET, server
from unit.client.certified import WORLD, epoch_info, listed
from unit.client.certified import account as proven_account
from unit.client.js_vectors import OUTPUT, certified
from unit.client.scripted import status
from unit.client.tasks.test_watch import OPEN

NODES = [f"http://node{number}" for number in range(4)]


class Platform:
    """What any of the nodes answers. A task has its result once it was posted."""

    def __init__(self, epoch: int = 0, *, right: bool = True) -> None:
        """right: whether users get the result that its executor filed."""
        self._epoch, self._right = epoch, right
        self._uploads: dict[str, rest.InputUpload] = {}
        self._tasks: set[str] = set()
        self._servers = listed([server(number) for number in range(4)], epoch=epoch)

    def __call__(self, step: Http) -> Any:
        node = int(step.url[len("http://node")])
        path = step.url.partition("/v1")[2].partition("?")[0]
        match step.method, path.split("/")[1:]:
            case "PUT", ["inputs", _]:
                return self._store(node, msgspec.json.decode(step.body or b"", type=rest.InputUpload))
            case "POST", ["tasks"]:
                offer = offer_of(msgspec.json.decode(step.body or b"", type=rest.TaskSubmission).offer)
                task = hex0x(offer.digest(WORLD.genesis.market_domain()))
                self._tasks.add(task)
                return rest.TaskAccepted(task=OPEN, tx_hash=task, height=5, location="")
            case "GET", ["tasks", task, "delivery"]:
                unknown = Reply(
                    404, b'{"type":"","title":"","status":404,"code":"not_found","detail":"?","field":"id"}'
                )
                return self._delivery(task) if task in self._tasks else unknown
            case "GET", ["epochs", number]:
                return epoch_info(int(number))
            case "GET", ["state", key]:
                return proven_account(bytes.fromhex(key[2:])[-20:])
            case "HEAD", _:
                return Reply(200, b"")
        about = {"info": INFO, "status": status(), "servers": self._servers, "accounts": account(10**18, 0)}
        return about[path.split("/")[1]]

    def _store(self, node: int, upload: rest.InputUpload) -> rest.StoredInput:
        offer = offer_of(upload.offer)
        task = offer.digest(WORLD.genesis.market_domain())
        self._uploads[hex0x(task)] = upload
        stored = WORLD.signing[node].sign(Stored(task).digest(WORLD.domain))
        return rest.StoredInput(
            task=hex0x(task), server=node, stored=hex0x(stored), keep_until_ms=0, account=account(10**18, 0)
        )

    def _delivery(self, task: str) -> rest.TaskDelivery:
        upload = self._uploads[task]
        offer: Offer = offer_of(upload.offer)
        context = Context(WORLD.genesis.chain_id, WORLD.genesis.id, offer.ue, offer.nonce, offer.module_digest)
        key = open_sealed(Envelope.from_jwe(upload.envelope), WALLET.sealing, context, None).key
        digest, name = result_digest(key, 0, OUTPUT), bytes.fromhex(task[2:])
        output = OUTPUT if self._right else b"something else"
        sealed = seal_result(output, digest, result_secret(key), name, WALLET.sealing.public, context)
        items: Any = [
            rest.Proof(
                name=item.name,
                tx_hash=item.tx_hash,
                kind=item.kind,
                height=5,
                certified_height=6,
                epoch=0,
                proof=item.proof,
                receipt=None,
            )
            for item in certified(WORLD, name, sealed.cipher_digest, digest, self._epoch)
        ]
        result = rest.SealedResult(
            task=task,
            code="OK",
            result_digest=hex0x(digest),
            cipher_digest=hex0x(sealed.cipher_digest),
            fuel_used=1234,
            envelope=sealed.to_jwe(),
            holders=[],
            server=2,
        )
        proofs = rest.TaskProofs(task=task, validators=[], items=items)
        return rest.TaskDelivery(task=OPEN, proofs=proofs, result=result)
