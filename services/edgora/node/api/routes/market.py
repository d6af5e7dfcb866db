"""Routes for platform information, node status, servers, allocation rounds and settlement batches.

`resources.build(Type, source, **overrides)` copies every field that is not overridden from `source`.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Annotated, Literal

from fastapi import APIRouter, Path, Query

from edgora.ledger.execution.members import ValidatorSets
from edgora.ledger.execution.proofs import prove_values
from edgora.ledger.execution.upgrades import Upgrades
from edgora.market.hindrances import hindrance, why_last_now
from edgora.market.model.records import Server
from edgora.market.reasons import explain_winner, reason_sentence, skipped_sentence
from edgora.market.tasks.ending import ends_ms
from edgora.market.tasks.permits import may_sell
from edgora.node.api.routes.lazy import lazy_router
from edgora.node.api.routes.tx import MAX_TXS
from edgora.node.chain.receipts import Receipts
from edgora.node.data.directory import Directory
from edgora.node.host.settings import LimitSettings
from edgora.node.serving.gateway import TX_OCTETS
from edgora.node.serving.health import Health
from edgora.node.serving.membership import membership
from edgora.node.view import resources
from edgora.node.view.archive import Archive, BatchRecord, LateProposal, RoundRecord
from edgora.node.view.member import Member
from edgora.ports.bus import Skipped
from edgora.web.pages import page, page_if_asked
from edgora.web.parameters import DEFAULT_LIMIT, Cursor, Height, Limit, OptionalLimit
from edgora.web.problems import errors
from edgora.wire import rest
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import NotFound
from edgora.wire.ledger.blocks import quorum
from edgora.wire.market import transactions as market
from edgora.wire.market.events import Choice, ProposalAccepted, ProposalRefused
from edgora.wire.market.state_records import server_key, terms_key
from edgora.wire.market.terms import Terms
from edgora.wire.market.transactions import MAX_RUN_MS, TaskState
from edgora.wire.reasons import reason_trouble
from edgora.wire.tasks.classes import ModelClass
from edgora.wire.tasks.runtimes import INSTALLED, RUNTIMES, kind_of
from edgora.wire.versions import NEWEST_VERSION

ServerId = Annotated[int, Path(ge=0, le=65_535)]


def info_router(
    member: Member,
    health: Health,
    limits: LimitSettings,
    version: str,
    distant_servers: Callable[[], list[int]],
    *,
    development: bool,
    lies_on_request: bool,
) -> APIRouter:
    """`development` tells clients that the faucet is available."""
    routes = lazy_router(prefix="/v1", tags=["market"])
    genesis, follower = member.genesis, member.follower

    @routes.get("/info")
    async def get_info() -> rest.Info:
        """The platform's parameters, validators and limits. A client needs them before its first offer."""
        now = member.clock.now_ms()
        executor = follower.executor  # executes the ledger's blocks, not tasks
        validators = executor.members.addresses
        ends_at_s = ends_ms(member.market.execution) // 1000
        is_end_decided = ends_at_s > 0 and ends_at_s - genesis.unbond_delay_s <= now // 1000
        return resources.build(
            rest.Info,
            genesis,
            version=version,
            time_ms=now,
            height=follower.height,
            header_time_ms=follower.header_time_ms,
            epoch=executor.members.epoch,
            server=member.index,
            genesis_id=genesis.id,
            genesis=encode(genesis),
            validators=validators,
            quorum=quorum(len(validators)),
            chain_seen=follower.chain_seen(now),
            development=development,
            lies_on_request=lies_on_request,
            distant_servers=distant_servers(),
            params=resources.build(
                rest.MarketParams,
                member.market.params,
                audit_pay=str(genesis.market.audit_pay),
                credit0=member.market.credit0,
            ),
            consensus=resources.build(rest.ConsensusParams, genesis.consensus),
            limits=_limits(limits),
            rules=_rules(executor.upgrades, follower.height + 1, executor.members),
            membership=membership(executor, genesis),
            chain_lag_s=health.chain_lag_s(),
            runtimes=_runtimes(member.market.engines()),
            max_credit=member.market.max_raise(),
            gas_cost=member.market.agreed_gas().cost,
            ends_at_s=ends_at_s if is_end_decided else None,
            credit_votes={str(server): credit for server, credit in member.market.credit_votes().items()},
        )

    @routes.get("/status", responses=errors(503))
    async def get_status() -> rest.Status:
        """This node's status: what consensus waits for, whether the chain is seen, and what each duty is doing."""
        return await health.status()

    return routes


def _limits(limits: LimitSettings) -> rest.Limits:
    return rest.Limits(
        fuel=market.MAX_FUEL,
        desired_ms=market.MAX_DESIRED_MS,
        input_octets=market.MAX_INPUT,
        output_octets=market.MAX_OUTPUT,
        memory_pages=market.MAX_PAGES,
        module_octets=market.MAX_MODULE,
        deadline_ms=market.MAX_DEADLINE_MS,
        tasks_per_ue=market.MAX_OPEN_PER_UE,
        tx_octets=TX_OCTETS,
        txs_per_request=MAX_TXS,
        requests_per_s=limits.tx_per_s,
        burst=limits.tx_burst,
    )


def _runtimes(engines: Mapping[str, str]) -> list[rest.Runtime]:
    """Return the runtimes that every server has, and any other that counts."""
    return [
        rest.Runtime(
            name=name,
            engine=engines.get(name),
            limits=resources.build(rest.TaskLimits, kind_of(name).limits, run_ms=MAX_RUN_MS),
            model=_own_model(ModelClass.parse(name, engines.get(name))),
        )
        for name in sorted({*(RUNTIMES.keys() - INSTALLED), *engines})
    ]


def _own_model(model_class: ModelClass | None) -> rest.OwnModel | None:
    if model_class is None:
        return None
    tariff = model_class.tariff
    fuel, memory, output = (
        [
            rest.TariffTerm(factor=t.factor, axes=[list(axis) for axis in t.axes], divisor=t.divisor)
            for t in formula.terms
        ]
        for formula in (tariff.fuel, tariff.memory, tariff.output)
    )
    return rest.OwnModel(digest=f"0x{model_class.model.hex()}", fuel=fuel, memory_bytes=memory, output_bytes=output)


def _rules(upgrades: Upgrades, height: int, members: ValidatorSets) -> rest.Rules:
    """Return the rule version at `height`, the next decided upgrade, and the validators' approvals of upgrades."""
    upcoming = [upgrade for upgrade in upgrades.decided if upgrade.height > height]
    id_by_address = dict(zip(members.addresses, members.server_ids, strict=True))
    return rest.Rules(
        version=upgrades.version_at(height),
        newest=NEWEST_VERSION,
        upcoming=resources.build(rest.Upgrade, upcoming[0], server=None) if upcoming else None,
        approvals=[
            resources.build(rest.Upgrade, upgrade, server=id_by_address[voter])
            for voter, upgrade in upgrades.approvals.items()
        ],
    )


def servers_router(member: Member, directory: Directory) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["market"])
    follower = member.follower

    @routes.get("/servers", responses=errors(503))
    async def list_servers(
        read: Annotated[Literal["local", "certified"], Query()] = "local",
        cursor: Cursor = None,
        limit: OptionalLimit = None,
        live: bool | None = None,
    ) -> rest.ServerList:
        """All servers with their keys, adverts, load and reputation. With `read=certified` the list has a proof."""
        servers = list(member.market.servers())
        height, time_ms = follower.height, follower.header_time_ms
        terms = {server.id: member.market.terms(server.id) for server in servers}
        proof = None
        if read == "certified":
            certified = follower.certified_state()
            keys = [server_key(server.id) for server in servers]
            more_keys = [terms_key(server.id) for server in servers] if any(terms.values()) else []
            proofs = prove_values(certified.state, [*keys, *more_keys], certified.headers, certified.certificate)
            values = {entry.key: entry.value for entry in proofs.single_proofs() if entry.value is not None}
            servers = [decode(values[key], Server) for key in keys if key in values]
            terms = {s.id: decode(values[terms_key(s.id)], Terms) for s in servers if terms_key(s.id) in values}
            height, time_ms = certified.height, certified.headers[-1].time_ms
            proof = resources.hex_of(encode(proofs))
        items = [_server(member, directory, server, terms.get(server.id)) for server in servers]
        items = [item for item in items if live in {None, item.live}]
        items, next_cursor = page_if_asked(items, lambda item: item.id, cursor, limit)
        return rest.ServerList(items=items, height=height, time_ms=time_ms, proof=proof, cursor=next_cursor)

    @routes.get("/servers/{id}", responses=errors(404))
    async def get_server(id: ServerId) -> rest.Server:
        """One server."""
        server = member.market.server(id)
        if server is None:
            raise NotFound(f"there is no server {id}", field="id", fix="GET /v1/servers lists them")
        return _server(member, directory, server, member.market.terms(id))

    return routes


def _server(member: Member, directory: Directory, server: Server, terms: Terms | None) -> rest.Server:
    advert, terms_body = server.advert, None if terms is None else rest.terms_body(terms)
    document = directory.get(server.id)
    position_mm = directory.position_mm(server.id)
    if document is not None and document.hash != server.meta_hash:
        document = None  # the server is replacing its key document
    # Reputation: the time that UEs asked for, divided by the time that their tasks took.
    score = server.desired_ms / server.actual_ms if server.actual_ms else None
    key_document = document and resources.build(
        rest.KeyDocument,
        document,
        document=encode(document),
        meta_hash=document.hash,
        signer=server.signer,
        network_url=document.endpoint,
    )
    admission = member.market.admission(server.id)
    execution, now_ms = member.market.execution, member.ledger_ms()
    hindered = hindrance(execution, server, now_ms)
    return resources.build(
        rest.Server,
        server,
        live=member.follower.is_live(server, member.clock.now_ms()),
        bonded=server.registered and not server.leaving,
        advert=advert and resources.build(rest.Advert, advert, forward=str(advert.forward), terms=terms_body),
        tasks=sum(task.executor == server.id for task in member.market.tasks(TaskState.ASSIGNED)),
        earned=str(member.follower.archive.earned.get(server.id, 0)),
        reputation=resources.build(rest.Reputation, server, score=score),
        keys=key_document,
        position_m=position_mm and [mm / 1000 for mm in position_mm],
        audits=member.market.execution.counts(server.id),
        admitted=admission.admitted,
        admission_votes=list(admission.votes),
        last=why_last_now(execution, server.id, now_ms) is not None,
        may_sell=may_sell(execution, server.id),
        hindrance=hindered.code if hindered else "",
        hindrance_sentence=reason_sentence(hindered) if hindered else "",
        hindrance_trouble=reason_trouble(hindered) if hindered else None,
    )


def allocations_router(member: Member, skipped: Mapping[int, Sequence[Skipped]]) -> APIRouter:
    """`skipped` maps a round to this node's allocators that made no proposal in it."""
    routes = lazy_router(prefix="/v1", tags=["market"])
    archive = member.follower.archive

    @routes.get("/allocations")
    async def list_allocations(cursor: Cursor = None, limit: Limit = DEFAULT_LIMIT) -> rest.AllocationPage:
        """Allocation rounds, newest first."""
        records, next_cursor = page(archive.list_records(archive.rounds, cursor), cursor, limit)
        return rest.AllocationPage(
            items=[_allocation(member, record, skipped, with_instance=False) for record in records], cursor=next_cursor
        )

    @routes.get("/allocations/{round}", responses=errors(404))
    async def get_allocation(round: Height) -> rest.Allocation:
        """One round with its instance, proposals, refusals and alternatives."""
        record = archive.rounds.get(round)
        if record is None:
            raise NotFound(f"round {round} is not known here", field="round", fix="GET /v1/allocations lists the last")
        return _allocation(member, record, skipped, with_instance=True)

    return routes


def _allocation(
    member: Member, record: RoundRecord, skipped: Mapping[int, Sequence[Skipped]], *, with_instance: bool
) -> rest.Allocation:
    closed = record.closed  # the event that closed the round; None while it is open
    instance, choices = record.instance, closed.choices if closed else ()
    id_by_signer = {server.signer: server.id for server in member.market.servers()}
    late_proposals = [_refused_proposal(id_by_signer.get(item.sender, 0), item) for item in record.late]
    return resources.build(
        rest.Allocation,
        record,
        round=instance.round,
        tasks=len(instance.tasks),
        servers=len(instance.servers),
        instance=resources.instance(instance) if with_instance else None,
        winner=closed and closed.policy,
        winner_validator=closed and closed.winner,
        value=closed and closed.value,
        greedy_value=closed and closed.greedy,
        bound=closed and closed.bound,
        verdict=closed and explain_winner(closed, len(late_proposals), member.market.params.prefer),
        pairs=[rest.Pair(task=resources.hex_of(a.offer_id), server=a.executor) for a in record.assigned],
        proposals=[*map(_proposal, record.proposals), *late_proposals],
        skipped=[
            rest.SkippedRound(policy=item.policy, reason=resources.reason(item.reason, skipped_sentence(item.reason)))
            for item in skipped.get(instance.round, ())
        ],
        choices=[_choice(member.follower.archive, choice, with_instance=with_instance) for choice in choices],
    )


def _choice(archive: Archive, choice: Choice, *, with_instance: bool) -> rest.Choice:
    task = archive.tasks.get(choice.offer_id) if with_instance else None  # a list would read thousands of tasks
    return resources.choice(choice, None if task is None else task.offer)


def _proposal(item: ProposalAccepted | ProposalRefused) -> rest.Proposal:
    if isinstance(item, ProposalRefused):
        return _refused_proposal(item.server, item)
    return resources.build(rest.Proposal, item, validator=item.server, accepted=True, reason=None)


def _refused_proposal(validator: int, item: ProposalRefused | LateProposal) -> rest.Proposal:
    return resources.build(rest.Proposal, item, validator=validator, accepted=False, value="0", bound=None, solver_ms=0)


def batches_router(archive: Archive, receipts: Receipts, gas_used: Mapping[int, int]) -> APIRouter:
    """`receipts` finds the transactions of batches whose records lack them.

    `gas_used` maps a batch to the gas of its settlement, if this node sent the settlement.
    """
    routes = lazy_router(prefix="/v1", tags=["market"])

    @routes.get("/batches")
    async def list_batches(cursor: Cursor = None, limit: Limit = DEFAULT_LIMIT) -> rest.BatchPage:
        """Settlement batches, newest first."""
        records, next_cursor = page(archive.list_records(archive.batches, cursor), cursor, limit)
        await receipts.complete(records)
        return rest.BatchPage(items=[_batch(record, gas_used) for record in records], cursor=next_cursor)

    @routes.get("/batches/{id}", responses=errors(404))
    async def get_batch(id: Height) -> rest.Batch:
        """One settlement batch."""
        record = archive.batches.get(id)
        if record is None:
            raise NotFound(
                f"batch {id} is not known here",
                field="id",
                fix="GET /v1/batches lists the last; if this node was away then, ask another",
            )
        await receipts.complete([record])
        return _batch(record, gas_used)

    return routes


def _batch(record: BatchRecord, gas_used: Mapping[int, int]) -> rest.Batch:
    frozen = record.frozen  # the event that fixed the batch's contents
    fact = record.fact  # the chain's report of the payment; None until the batch is settled
    receipt = record.receipt
    unsettled_state = "CERTIFIED" if record.certified else "FROZEN"
    return resources.build(
        rest.Batch,
        record,
        id=frozen.batch_id,
        state="SETTLED" if fact else unsettled_state,
        batch_hash=frozen.batch_hash,
        task_root=frozen.task_root,
        payload_octets=frozen.octets,
        lines=frozen.lines,
        gas=frozen.gas,
        gas_used=receipt.gas_used if receipt else gas_used.get(frozen.batch_id),
        chain_tx=receipt and receipt.tx_hash,
        chain_block=receipt and receipt.block,
        gas_fee=receipt and receipt.fee,
        reason=frozen.reason,
        paid=fact and fact.paid,
        skipped_ues=fact.skipped_ues if fact else [],
        skipped_locks=fact.skipped_locks if fact else [],
    )
