"""The route for work rounds: grants of hash power, winners, and the reasons for each server's reputation.

A work round is a race by proof of work for the first turn to publish a batch. A grant is the hash power that a server
has in it. A miner is a server that takes part, and an orphan is a valid proof that came after the winner's. The market
calls the reputation trust, and counts it in parts per million (PPM).
"""

from fastapi import APIRouter

from edgora.market.mining.grants import power_limit
from edgora.market.mining.reputation import miner_of, reputation_ppm
from edgora.market.model.work_records import LatencySample
from edgora.node.api.routes.lazy import lazy_router
from edgora.node.view import resources
from edgora.node.view.archive_records import WorkRoundRecord
from edgora.node.view.member import Member
from edgora.web.pages import page
from edgora.web.parameters import DEFAULT_LIMIT, Cursor, Limit
from edgora.wire import rest
from edgora.wire.market.transactions import Reason
from edgora.wire.market.work import PPM


def router(member: Member) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["market"])
    archive = member.follower.archive

    def miners() -> list[rest.Miner]:
        execution = member.market.execution
        round_ = execution.state.work_round
        params = execution.work_params  # None if this platform has no work rounds
        if round_ is None or params is None:
            return []
        powers = dict(round_.grants)
        items = []
        for server, _ in round_.next_miners:
            miner = miner_of(execution, server)
            trust = reputation_ppm(miner)
            items.append(
                rest.Miner(
                    server=server,
                    reputation=trust / PPM,
                    power=powers.get(server, 0),
                    limit=power_limit(params, trust),
                    wins=miner.wins,
                    orphans=miner.orphans,
                    published=miner.published,
                    reward=str(miner.reward),
                    reasons=[resources.reason(_reason(sample)) for sample in miner.samples],
                )
            )
        return items

    @routes.get("/work")
    async def list_work(cursor: Cursor = None, limit: Limit = DEFAULT_LIMIT) -> rest.WorkPage:
        """Work rounds, newest first, and each server's hash power, reputation and rewards."""
        records, next_cursor = page(archive.list_records(archive.work_rounds, cursor), cursor, limit)
        return rest.WorkPage(miners=miners(), items=[_work_round(record) for record in records], cursor=next_cursor)

    return routes


def _reason(sample: LatencySample) -> Reason:
    """Say how one task affected the server's reputation."""
    code = "TRUST_KEPT" if sample.paid else "TRUST_LOST"
    return Reason(code, sample.offer_id.hex(), (sample.actual_ms, sample.desired_ms))


def _work_round(record: WorkRoundRecord) -> rest.WorkRound:
    opened, won, published = record.opened, record.won, record.published  # events; None until they happen
    return resources.build(
        rest.WorkRound,
        opened,
        opened_height=record.opened_height,
        opened_ms=record.opened_ms,
        batch_hash=opened.batch,
        target=opened.base,  # for a hash power of 1
        grants=[rest.Grant(server=server, power=power) for server, power in opened.grants],
        proposals=[resources.build(rest.GrantsProposal, item, validator=item.server) for item in record.proposals],
        winner=won and won.server,
        nonce=won and won.nonce,
        proof=won and won.proof,
        took_ms=won and won.took_ms,
        orphans=record.orphans,
        published=published and published.batch_id,
        reward=published and published.reward,
    )
