"""Routes for exploring both blockchains: totals, search, audits, a batch's tasks, and transfers on the chain."""

from statistics import median_low
from typing import Annotated

from fastapi import APIRouter, Query

from edgora.node.api.routes.lazy import lazy_router
from edgora.node.chain.contract_use import ContractUse
from edgora.node.chain.receipts import Receipts
from edgora.node.view import resources
from edgora.node.view.archive_records import TransferRecord
from edgora.node.view.member import Member
from edgora.node.view.payments import payments_of
from edgora.node.view.queries import Queries
from edgora.node.view.search import search
from edgora.web.pages import page
from edgora.web.parameters import DEFAULT_LIMIT, Address, Cursor, Hash, Height, Limit
from edgora.web.problems import errors
from edgora.wire import rest
from edgora.wire.errors import NotFound


def router(member: Member, queries: Queries, receipts: Receipts, contract: ContractUse) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["market"])
    follower, archive = member.follower, member.follower.archive

    @routes.get("/totals")
    async def get_totals() -> rest.Totals:
        """How many tasks have passed each step, with their latency, money and gas, as far as this node has seen."""
        totals = archive.totals
        return resources.build(
            rest.Totals,
            totals,
            missing_blocks=sum(last - first + 1 for first, last in archive.gaps),
            is_fetching=archive.before_gaps is not None,
            height=follower.height,
            certified=totals.results_up_to(follower.certified_height),
            latency_ms=median_low(totals.latencies_ms) if totals.latencies_ms else None,
        )

    @routes.get("/search")
    async def find(q: Annotated[str, Query(max_length=200, description="such as 0x.., 7 or batch 7")]) -> rest.Matches:
        """Find a task, a transaction of either blockchain, an address, a block, a batch, a round or a server."""
        return rest.Matches(matches=search(follower, q, member.genesis.market_address))

    @routes.get("/audits")
    async def list_audits(cursor: Cursor = None, limit: Limit = DEFAULT_LIMIT) -> rest.AuditPage:
        """The verdicts of audits, newest first."""
        records, next_cursor = page(archive.list_records(archive.audits, cursor), cursor, limit)
        return rest.AuditPage(items=[resources.build(rest.Audit, record) for record in records], cursor=next_cursor)

    @routes.get("/batches/{id}/tasks", responses=errors(404))
    async def list_batch_tasks(id: Height, cursor: Cursor = None, limit: Limit = DEFAULT_LIMIT) -> rest.TaskPage:
        """The tasks of a batch that this node still knows, the last one first."""
        batch = archive.batches.peek(id)
        if batch is None:
            raise NotFound(f"batch {id} is not known here", field="id", fix="GET /v1/batches lists the last")
        ids, next_cursor = page(reversed(list(enumerate(batch.tasks))), cursor, limit)
        items = [queries.task(record) for record in map(archive.tasks.peek, ids) if record is not None]
        return rest.TaskPage(items=items, cursor=next_cursor, height=follower.height)

    @routes.get("/batches/{id}/payments", responses=errors(404))
    async def list_batch_payments(id: Height) -> rest.Payments:
        """Who pays whom in a batch, and how much."""
        batch = archive.batches.peek(id)
        if batch is None or not batch.payload:
            fix = "GET /v1/batches lists the last; a node that was away then, or ran an earlier release, lacks them"
            raise NotFound(f"the payments of batch {id} are not known here", field="id", fix=fix)
        tx = None if batch.receipt is None else archive.chain_txs.peek(batch.receipt.tx_hash)
        call = tx.call if tx is not None and len(tx.batches) == 1 else None
        return rest.Payments(payments=payments_of(member.market.execution, batch, call))

    @routes.get("/contract/use")
    async def get_contract_use() -> rest.ContractUse:
        """The money that the contract holds, and its functions' calls with their gas. Asking renews the next answer."""
        return await contract.resource()

    @routes.get("/accounts/{address}/transfers")
    async def list_transfers(
        address: Address, cursor: Cursor = None, limit: Limit = DEFAULT_LIMIT
    ) -> rest.TransferPage:
        """An account's deposits, locks and withdrawals with their Ethereum transactions, newest first."""
        newest = archive.list_records(archive.transfers, cursor, {"ue": resources.unhex(address, "address")})
        records, next_cursor = page(newest, cursor, limit)
        receipts.want_transfers(record.number for record in records if record.receipt is None)
        return rest.TransferPage(items=[*map(_transfer, records)], cursor=next_cursor)

    @routes.get("/chain/tx/{hash}", responses=errors(404))
    async def get_chain_tx(hash: Hash) -> rest.ChainTx:
        """An Ethereum transaction that called the contract."""
        record = archive.chain_txs.peek(resources.unhex(hash, "hash"))
        if record is None:
            fix = "wait until the chain has confirmed it; for a transaction of the ledger, use /v1/tx"
            raise NotFound(f"no call of the contract by {hash} is known here", field="hash", fix=fix)
        return rest.ChainTx(
            hash=hash,
            block=record.receipt.block,
            gas_used=record.receipt.gas_used,
            gas_fee=record.receipt.fee,
            call=record.call,
            batches=record.batches,
            transfers=[_transfer(found) for found in map(archive.transfers.peek, record.transfers) if found],
        )

    return routes


def _transfer(record: TransferRecord) -> rest.Transfer:
    receipt = record.receipt
    return resources.build(
        rest.Transfer, record, chain_tx=receipt and receipt.tx_hash, gas_used=receipt and receipt.gas_used
    )
