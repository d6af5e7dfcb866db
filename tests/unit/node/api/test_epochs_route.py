"""A node tells the validators of each epoch, and proves those of later ones to its clients."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

from fastapi import FastAPI
from fastapi.testclient import TestClient

from edgora.client.keys.trust import Trust
from edgora.node.api.routes.ledger import epochs_router
from edgora.web.problems import install
from edgora.wire.ledger.members import EpochRecord, members_hash
from unit.client.certified import WORLD, handover


def test_clients_learn_the_validators_of_an_epoch_from_the_answer() -> None:
    proof = handover(0)
    members = SimpleNamespace(epoch=3, terms={n: EpochRecord(n, n + 1, handover(n - 1).members) for n in (1, 2, 3)})
    follower: Any = SimpleNamespace(executor=SimpleNamespace(members=members), handover={0: proof}.get)
    consensus: Any = SimpleNamespace(handover=AsyncMock(side_effect={1: handover(1)}.get))
    app = FastAPI()
    install(app)
    app.include_router(epochs_router(WORLD.genesis, follower, consensus))
    node, trust = TestClient(app), Trust(WORLD.genesis)
    first, second = (node.get(f"/v1/epochs/{epoch}").json() for epoch in (0, 1))
    assert (first["epoch"], first["first_height"], first["handover"]) == (0, 1, None)
    assert first["validators"] == ["0x" + address.hex() for address in trust.validators]
    trust.add_handover(second["handover"])
    assert second["validators"] == ["0x" + address.hex() for address in trust.validators]
    assert (second["epoch"], second["first_height"], second["quorum"]) == (1, 2, 3)
    assert second["params_hash"] == "0x" + members_hash(proof.members).hex()
    trust.add_handover(node.get("/v1/epochs/2").json()["handover"])  # its block was skipped, but the replica has it
    assert trust.validators == handover(1).addresses
    assert node.get("/v1/epochs/3").json()["code"] == "unavailable"
    assert node.get("/v1/epochs/4").json()["code"] == "not_found"
