"""Routes for blocks, headers, transactions, proofs, state and the replica's history (ledger.md 8, 9, 10, 14, 18).

`consensus` is the process that orders and stores the blocks. `follower` applies them to the API's copy of the state.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Annotated, Literal

from fastapi import APIRouter, Path, Query

from edgora.ledger.execution.members import ValidatorSets
from edgora.ledger.execution.proofs import prove_value
from edgora.node.api.routes.lazy import lazy_router
from edgora.node.serving.linear_reads import LinearReads
from edgora.node.view import resources
from edgora.node.view.archive import Archive
from edgora.node.view.follower import Follower
from edgora.node.view.phases import block_phases
from edgora.node.view.proofs import Proofs
from edgora.ports.clock import Clock
from edgora.ports.consensus import Consensus, EvidenceView, ViewStep
from edgora.ports.store import StoredBlock
from edgora.web.pages import page, page_if_asked
from edgora.web.parameters import DEFAULT_LIMIT, Cursor, Hash, Height, Limit, OptionalLimit
from edgora.web.problems import errors
from edgora.wire import rest
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import NotFound, Refused, Unavailable
from edgora.wire.ledger.blocks import Epoch, quorum, validators_hash
from edgora.wire.ledger.members import Handover, members_hash
from edgora.wire.ledger.pbft import Offence
from edgora.wire.units import Digest

MAX_HEADERS = 256
StateKey = Annotated[str, Path(pattern="^0x([0-9a-f]{2}){1,256}$", description="key of the state tree, 0x-hex")]


def transactions_router(follower: Follower, proofs: Proofs) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["ledger"])

    @routes.get("/tx/{hash}")
    async def get_tx(hash: Hash) -> rest.TxStatus:
        """The status of a transaction. Its level is UNKNOWN if no block on this node contains it."""
        location = follower.locate_tx(resources.unhex(hash, "hash"))
        if location is None:
            return rest.TxStatus(tx_hash=hash, level="UNKNOWN", height=None, index=None, tx=None, receipt=None)
        stored, index = location
        receipt = stored.receipts[index]
        await follower.try_certify(receipt.height)
        return resources.build(
            rest.TxStatus,
            receipt,  # supplies the fields that are not named below
            level="COMMITTED" if follower.certified_by(receipt.height) is None else "CERTIFIED",
            tx=resources.tx(stored.block.txs[index], receipt.tx_hash, receipt),
            receipt=resources.receipt(receipt),
        )

    @routes.get("/tx/{hash}/proof", responses=errors(404, 503))
    async def get_tx_proof(hash: Hash) -> rest.Proof:
        """A proof that a transaction is in a certified block."""
        return proofs.of_tx(hash)

    @routes.get("/receipt/{hash}/proof", responses=errors(404, 503))
    async def get_receipt_proof(hash: Hash) -> rest.Proof:
        """A proof that a certified header covers a transaction's receipt."""
        await proofs.try_certify(resources.unhex(hash, "hash"))
        return proofs.of_receipt(hash)

    return routes


def blocks_router(genesis: Genesis, follower: Follower, consensus: Consensus) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["ledger"])
    store = follower.store

    @routes.get("/blocks")
    async def list_blocks(cursor: Cursor = None, limit: Limit = DEFAULT_LIMIT) -> rest.BlockPage:
        """Blocks, newest first."""
        top = follower.height if cursor is None else min(follower.height, int(cursor) - 1)
        numbered = ((height, height) for height in store.newest_heights(top, limit + 1))  # `page` takes pairs
        heights, next_cursor = page(numbered, None, limit)
        items = []
        certified = False
        for height in heights:
            if (stored := store.block(height)) is not None:
                # A certificate also covers all lower blocks, which come later in this loop.
                certified = certified or store.certificate_from(height) is not None
                items.append(_block_summary(stored, follower.executor.members, certified=certified))
        return rest.BlockPage(items=items, cursor=next_cursor)

    @routes.get("/blocks/{height}", responses=errors(404))
    async def get_block(height: Height) -> rest.Block:
        """A block with its transactions and receipts."""
        return resources.block(_stored_block(follower, height), certified=store.certificate_from(height) is not None)

    @routes.get("/blocks/{height}/phases", responses=errors(404, 503))
    async def get_phases(height: Height) -> rest.BlockPhases:
        """When this node sent or got each message of PBFT for one of its newest 1,024 blocks, or of the 4,096 with a task and 256 with a view change before them."""
        header = _stored_block(follower, height).block.header
        return await block_phases(header, follower, consensus, genesis.consensus.window)

    return routes


def _block_summary(stored: StoredBlock, members: ValidatorSets, *, certified: bool) -> rest.BlockSummary:
    header, certificate = stored.block.header, stored.certificate
    validators = members.addresses_in(header.epoch)
    kinds = Counter(resources.kind_name(signed.tx.kind) for signed in stored.block.txs)
    return resources.build(
        rest.BlockSummary,
        header,
        proposer=validators.index(header.proposer) if header.proposer in validators else -1,
        kinds=dict(sorted(kinds.items())),
        refused=sum(receipt.code != 0 for receipt in stored.receipts),
        certified=certified,
        signers=certificate.signers() if certificate else [],
        view=certificate and certificate.vote.view,
        servers=list(members.server_ids_in(header.epoch)),
    )


def _stored_block(follower: Follower, height: int) -> StoredBlock:
    stored = follower.store.block(height) if 0 < height <= follower.height else None
    if stored is None:
        raise NotFound(
            f"block {height} is not stored here; the newest is {follower.height}",
            field="height",
            fix="wait for newer blocks; for older ones, ask a node that keeps more history (docs/observing.md)",
        )
    return stored


def headers_router(follower: Follower) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["ledger"])
    store = follower.store

    @routes.get("/headers")
    async def list_headers(
        from_: Annotated[int | None, Query(alias="from", ge=0, le=2**53)] = None,
        to: Annotated[int | None, Query(ge=0, le=2**53)] = None,
        cursor: Cursor = None,
        limit: OptionalLimit = None,
    ) -> rest.HeaderList:
        """The headers of heights `from` to `to`, both included. Without `limit` or `cursor`, give both, for at most 256."""
        if cursor is not None or limit is not None:
            first, count = max(from_ or 1, int(cursor or 0)), limit or DEFAULT_LIMIT
            last = follower.height if to is None else min(to, follower.height)
            items = [resources.header(h) for h in store.headers(first, min(last, first + count - 1))]
            return rest.HeaderList(items=items, cursor=str(first + count) if first + count <= last else None)
        if from_ is None or to is None:
            field = "query.from" if from_ is None else "query.to"
            raise Refused(f"{field}: Field required", field=field, fix="add the field, or `limit`")
        if not 0 <= to - from_ < MAX_HEADERS:
            raise Refused(
                f"{from_}..{to} is not a range of at most {MAX_HEADERS} headers",
                field="query.to",
                fix=f"ask for at most {MAX_HEADERS} at a time, from <= to",
            )
        return rest.HeaderList(items=[resources.header(h) for h in store.headers(from_, min(to, follower.height))])

    return routes


def epochs_router(genesis: Genesis, follower: Follower, consensus: Consensus) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["ledger"])

    @routes.get("/epochs/{epoch}", responses=errors(404, 503))
    async def get_epoch(epoch: Height) -> rest.EpochInfo:
        """Validators and parameters of an epoch."""
        if epoch == 0:
            return _epoch_info(genesis.epoch(), genesis.addresses, None)
        members = follower.executor.members
        term = members.terms.get(epoch)  # the epoch's validators and its first height
        if term is None:
            raise NotFound(f"epoch {epoch} has not begun", field="epoch", fix=f"the present epoch is {members.epoch}")
        # The proof that the previous epoch named these validators. A node that came later lacks that epoch's blocks.
        handover = follower.handover(epoch - 1) or await consensus.handover(epoch - 1)
        if handover is None:
            raise Unavailable(
                f"the last block of epoch {epoch - 1} is not stored here", field="epoch", fix="ask another node"
            )
        record = Epoch(epoch, term.first_height, validators_hash(term.addresses), members_hash(term.members))
        return _epoch_info(record, term.addresses, handover)

    return routes


def _epoch_info(epoch: Epoch, validators: Sequence[bytes], handover: Handover | None) -> rest.EpochInfo:
    encoded = None if handover is None else encode(handover)
    return resources.build(
        rest.EpochInfo, epoch, validators=validators, quorum=quorum(len(validators)), handover=encoded
    )


def state_router(follower: Follower, linear_reads: LinearReads, clock: Clock) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["ledger"])

    @routes.get("/state/{key}", responses=errors(503, 504))
    async def get_state(
        key: StateKey, read: Annotated[Literal["local", "certified", "linear"], Query()] = "local"
    ) -> rest.StateValue:
        """A value of the replicated state. With `read=certified` the value has a proof.

        With `read=linear` the node first asks a quorum of validators and catches up with them, so the value reflects
        every write that was committed before the request. A node that is cut off from a quorum answers 503.
        """
        raw_key = resources.unhex(key, "key")
        proof = None
        if read == "certified":
            certified = follower.certified_state()
            proven = prove_value(certified.state, raw_key, certified.headers, certified.certificate)
            if proven.value != follower.value(raw_key):
                await follower.try_certify(follower.height)
                certified = follower.certified_state()
                proven = prove_value(certified.state, raw_key, certified.headers, certified.certificate)
            value = proven.value
            proof = resources.hex_of(encode(proven))
            height, root = certified.height, certified.state.root
            time_ms = certified.headers[-1].time_ms
        else:
            if read == "linear":
                await linear_reads.catch_up()
            value = follower.value(raw_key)
            height, root = follower.height, Digest(follower.state_root)
            time_ms = follower.header_time_ms
        return rest.StateValue(
            key=key,
            value=None if value is None else resources.hex_of(value),
            read=read,
            height=height,
            age_ms=max(0, clock.now_ms() - time_ms),
            state_root=resources.hex_of(root),
            proof=proof,
        )

    return routes


def history_router(genesis: Genesis, archive: Archive, consensus: Consensus) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["ledger"])

    @routes.get("/evidence")
    async def list_evidence(cursor: Cursor = None, limit: OptionalLimit = None) -> rest.EvidenceList:
        """Evidence of misbehaviour. `items` are on the ledger; `held` is what this node's replica has collected."""
        try:
            held = (await consensus.status()).evidence
        except Unavailable:
            held = ()
        items = [
            resources.build(rest.EvidenceItem, item, payload=resources.hex_of(item.payload))
            for item in archive.evidence
        ]
        items, next_cursor = page_if_asked(items, lambda item: item.height, cursor, limit)
        return rest.EvidenceList(items=items, held=[_held_evidence(item) for item in held], cursor=next_cursor)

    @routes.get("/views", responses=errors(503))
    async def list_views(cursor: Cursor = None, limit: OptionalLimit = None) -> rest.ViewHistory:
        """The views that this validator entered or left, with the reasons for leaving, newest first."""
        status = await consensus.status()
        steps, next_cursor = page_if_asked(status.steps, lambda step: step.at_ms, cursor, limit, reverse=True)
        items = [_view_step(step) for step in steps]
        return resources.build(rest.ViewHistory, status, server=status.own_index, items=items, cursor=next_cursor)

    @routes.get("/checkpoints", responses=errors(503))
    async def list_checkpoints(cursor: Cursor = None, limit: OptionalLimit = None) -> rest.CheckpointList:
        """The checkpoints (states that a quorum signed) that became stable on this node, newest first."""
        status = await consensus.status()
        every = genesis.consensus.checkpoint_every
        stable, next_cursor = page_if_asked(status.checkpoints, lambda c: c.height, cursor, limit, reverse=True)
        return rest.CheckpointList(
            server=status.own_index,
            every=every,
            stable=status.stable_checkpoint,
            next=(status.executed_height // every + 1) * every,
            items=[resources.build(rest.Checkpoint, c, stable_ms=c.at_ms) for c in stable],
            cursor=next_cursor,
        )

    return routes


_OFFENCE_SENTENCES = {
    Offence.DOUBLE_VOTE: "validator {0} signed votes for two different blocks at one place",
    Offence.FORGOTTEN_TIP: "validator {0} asked for a new view but omitted a block that it had committed to",
    Offence.DOUBLE_CHECKPOINT: "validator {0} signed two different states of one height",
}


def _held_evidence(item: EvidenceView) -> rest.HeldEvidence:
    offence = Offence(item.offence)
    server = item.accused if item.server is None else item.server
    return resources.build(
        rest.HeldEvidence, item, offence=offence, server=server, sentence=_OFFENCE_SENTENCES[offence].format(server)
    )


def _view_step(step: ViewStep) -> rest.ViewStep:
    if step.entered:
        sentence = f"view {step.view} began with primary {step.primary}; asked for by {', '.join(map(str, step.asked))}"
    else:
        sentence = f"left view {step.left} and asked for view {step.view} with primary {step.primary}: {step.why}"
    return resources.build(
        rest.ViewStep, step, step="ENTERED" if step.entered else "LEFT", reason=step.why, sentence=sentence
    )
