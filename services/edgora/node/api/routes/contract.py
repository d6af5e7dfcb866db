"""Routes for users of the contract: its address and ABI, and the evidence that it takes for a task."""

from fastapi import APIRouter

from edgora import contracts
from edgora.node.api.routes.lazy import lazy_router
from edgora.node.chain.creation import CreationSearch
from edgora.node.view import resources
from edgora.node.view.proofs import Proofs
from edgora.node.view.task_evidence import payment_proof
from edgora.web.parameters import Hash
from edgora.web.problems import errors
from edgora.wire import rest
from edgora.wire.consortium.genesis import Genesis, RegionGenesis


def router(genesis: Genesis, proofs: Proofs, creation: CreationSearch | None = None) -> APIRouter:
    routes = lazy_router(prefix="/v1")

    @routes.get("/contract", tags=["market"])
    async def get_contract() -> rest.Contract:
        """The chain, address and ABI of the contract that pays this consortium's tasks."""
        artifact = contracts.regions() if isinstance(genesis, RegionGenesis) else contracts.settlement()
        address = resources.hex_of(genesis.market_address)
        return rest.Contract(
            chain_id=str(genesis.chain_id),
            address=address,
            abi=[dict(one) for one in artifact.abi],
            creation_block=None if creation is None else creation.block,
        )

    @routes.get("/tasks/{id}/evidence", tags=["tasks"], responses=errors(404, 503))
    async def get_task_evidence(id: Hash) -> rest.TaskEvidence:
        """For a SETTLED task, the arguments of the contract's `verifyTask`, and the proof that it was paid."""
        task = proofs.follower.archive.task(resources.unhex(id, "id"))
        return rest.evidence_body(payment_proof(proofs, task), task.offer, genesis.market_address)

    return routes
