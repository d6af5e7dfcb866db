"""Routes with which a user's device submits and follows its tasks and manages its account.

`tx_limit` is the rate limit on transactions per client address.
"""

from dataclasses import replace
from typing import Annotated

from fastapi import APIRouter, Header, Query, Request, Response

from edgora.node.api.middleware.ingress import client_address
from edgora.node.api.routes.events import EVENT_STREAM, event_stream
from edgora.node.api.routes.lazy import lazy_router
from edgora.node.chain.exits import ExitRelay
from edgora.node.duties.decisions import DecisionLog
from edgora.node.limits.rate_limits import TokenBuckets
from edgora.node.serving.credits import credits_of
from edgora.node.serving.progress import Progresses
from edgora.node.serving.stream import EventStreams
from edgora.node.serving.submissions import Submissions
from edgora.node.view import resources
from edgora.node.view.archive import Archive
from edgora.node.view.member import Member
from edgora.node.view.proofs import Proofs
from edgora.node.view.queries import Queries, account_of
from edgora.web.events import MAX_EVENT_ID, resume_from
from edgora.web.pages import page
from edgora.web.parameters import (
    DEFAULT_LIMIT,
    DEFAULT_TIMEOUT_MS,
    Address,
    Cursor,
    Hash,
    IdempotencyKey,
    Limit,
    TimeoutMs,
)
from edgora.web.problems import errors
from edgora.wire import rest
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import TaskState


def offers_router(submissions: Submissions, tx_limit: TokenBuckets) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["tasks"])

    @routes.post("/tasks", status_code=202, responses=errors(401, 409, 413, 422, 504))
    async def open_task(
        body: rest.TaskSubmission,
        request: Request,
        response: Response,
        timeout_ms: TimeoutMs = DEFAULT_TIMEOUT_MS,
        idempotency_key: IdempotencyKey = None,
    ) -> rest.TaskAccepted:
        """Submit a signed offer to the ledger.

        The response is 202 once the ledger has accepted the offer (receipt code 0). Repeating the identical request
        returns the same response.
        """
        tx_limit.take(client_address(request.scope))
        accepted = await submissions.open_task(body, timeout_ms, idempotency_key)
        response.headers["Location"] = accepted.location
        return accepted

    return routes


def records_router(member: Member, queries: Queries) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["tasks"])
    follower, archive = member.follower, member.follower.archive

    @routes.get("/tasks")
    async def list_tasks(
        cursor: Cursor = None,
        limit: Limit = DEFAULT_LIMIT,
        ue: rest.Hex20 | None = None,
        state: Annotated[rest.TaskStateName | None, Query()] = None,
        server: Annotated[int | None, Query(ge=0, le=65_535, description="executor or source")] = None,
        kernel: Annotated[str | None, Query(pattern="^0x[0-9a-f]{64}$", description="as `module_digest`")] = None,
        executor: Annotated[int | None, Query(ge=0, le=65_535)] = None,
        source: Annotated[int | None, Query(ge=0, le=65_535)] = None,
        module_digest: rest.Hex32 | None = None,
    ) -> rest.TaskPage:
        """Tasks that this node knows, newest first."""
        if kernel and module_digest:
            raise Refused("kernel is another name of module_digest", field="query.kernel", fix="give only one of them")
        kernel = kernel or module_digest
        roles = {"server": server, "executor": executor, "source": source}
        servers = {role: number for role, number in roles.items() if number is not None}
        labels: dict[str, int | bytes] = {**servers}
        if ue is not None:
            labels["ue"] = resources.unhex(ue, "query.ue")
        if kernel is not None:
            labels["kernel"] = resources.unhex(kernel, "query.kernel")
        if state is not None:  # the archive keeps CERTIFIED tasks as FINAL: certification has no event per task
            labels["state"] = TaskState.FINAL if state == "CERTIFIED" else TaskState[state]
        unknown_server = None in map(member.market.server, servers.values())  # avoids a scan of all tasks
        newest = iter(()) if unknown_server else archive.list_records(archive.tasks, cursor, labels)
        matching = ((number, task) for number, task in newest if state is None or queries.state(task).name == state)
        records, next_cursor = page(matching, cursor, limit)
        return rest.TaskPage(
            items=[queries.task(record) for record in records], cursor=next_cursor, height=follower.height
        )

    @routes.get("/tasks/{id}", responses=errors(404))
    async def get_task(id: Hash) -> rest.Task:
        """A task as of this node's height."""
        return queries.task(archive.task(resources.unhex(id, "id")))

    return routes


def why_router(archive: Archive, submissions: Submissions, decisions: DecisionLog) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["tasks"])

    @routes.get("/tasks/{id}/why", responses=errors(404))
    async def get_why(id: Hash) -> rest.Why:
        """Why the task is waiting or how it ended, why it got its server, and who chose its server, share and clock."""
        why = await submissions.why(id)
        task = archive.tasks.get(resources.unhex(id, "id"))
        if task is None:
            return why
        return replace(why, decided_by=credits_of(task, archive, decisions))

    return routes


def following_router(archive: Archive, streams: EventStreams, proofs: Proofs) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["tasks"])

    @routes.get("/tasks/{id}/events", responses=EVENT_STREAM | errors(404), response_class=Response)
    async def get_task_events(
        id: Hash,
        last_event_id: Annotated[str | None, Header()] = None,
        after: Annotated[int | None, Query(ge=0, le=MAX_EVENT_ID)] = None,
    ) -> Response:
        """Stream the task's events from the start, or after the given event id. The stream ends when the task ends."""
        offer_id = resources.unhex(id, "id")
        archive.task(offer_id)  # raises NotFound before the stream begins
        start = resume_from(last_event_id, after)
        return event_stream(streams, streams.of_task(offer_id, 0 if start is None else start))

    @routes.get("/tasks/{id}/proof", responses=errors(404))
    async def get_proof(id: Hash) -> rest.TaskProofs:
        """Proofs for those of the task's receipts that a certified header covers."""
        task = archive.task(resources.unhex(id, "id"))
        await proofs.try_certify(task.tx_hash, task.result_tx)
        return proofs.of_task(id)

    return routes


def orders_router(submissions: Submissions, tx_limit: TokenBuckets) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["tasks"])

    @routes.post("/tasks/{id}/cancel", responses=errors(401, 404, 409, 413, 422, 504))
    async def cancel_task(
        id: Hash, order: rest.CancelOrder, request: Request, timeout_ms: TimeoutMs = DEFAULT_TIMEOUT_MS
    ) -> rest.Task:
        """Cancel an OPEN task for nothing, or stop the run of a long offer for the price of what it has used.

        A running task answers with `cancelling`. Its delivery then tells how it ended.
        """
        tx_limit.take(client_address(request.scope))
        return await submissions.cancel(id, order, timeout_ms)

    # A dispute has the same fields as a cancellation, hence `CancelOrder`.
    @routes.post("/tasks/{id}/dispute", responses=errors(401, 404, 409, 413, 422, 504))
    async def dispute_task(
        id: Hash, order: rest.CancelOrder, request: Request, timeout_ms: TimeoutMs = DEFAULT_TIMEOUT_MS
    ) -> rest.Task:
        """Request an audit of a result that the device doubts or cannot decrypt. The losing side pays the auditors."""
        tx_limit.take(client_address(request.scope))
        return await submissions.dispute(id, order, timeout_ms)

    @routes.post("/tasks/{id}/refute", responses=errors(401, 404, 409, 413, 422, 504))
    async def refute_answers(
        id: Hash, order: rest.RefuteOrder, request: Request, timeout_ms: TimeoutMs = DEFAULT_TIMEOUT_MS
    ) -> rest.Task:
        """Prove that a server has signed wrong answers in this channel segment. It is fined."""
        tx_limit.take(client_address(request.scope))
        return await submissions.refute(id, order, timeout_ms)

    return routes


def accounts_router(member: Member, exits: ExitRelay) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["tasks"])

    @routes.get("/accounts/{address}")
    async def get_account(address: Address) -> rest.Account:
        """An account's deposit, reservations, stored voucher and lanes. An unknown address has zero amounts."""
        return account_of(member, resources.unhex(address, "address"))

    @routes.get("/accounts/{address}/exit", responses=errors(503))
    async def get_exit(address: Address) -> rest.Exit:
        """An account's deposit on the chain, and whether an exit (a withdrawal of the deposit) is pending."""
        return await exits.status(address)

    @routes.post("/accounts/{address}/exit", responses=errors(400, 422, 503))
    async def open_exit(address: Address, order: rest.ExitOrder) -> rest.Exit:
        """Request the withdrawal of an account's whole deposit. The account signs, and this node pays the gas."""
        return await exits.announce(address, order)

    @routes.post("/accounts/{address}/move", responses=errors(400, 422, 503))
    async def open_move(address: Address, order: rest.MoveOrder) -> rest.Exit:
        """Request to move an account's whole deposit to another region of the same contract. This node pays the gas."""
        return await exits.announce(address, order)

    @routes.post("/accounts/{address}/withdraw", responses=errors(400, 409, 422, 503))
    async def withdraw(address: Address) -> rest.Exit:
        """Complete an exit or a move after its delay. This node pays the gas.

        The deposit is paid to the account's address or, for a move, into the other region.
        """
        return await exits.pay_out(address)

    return routes


def progress_router(archive: Archive, progresses: Progresses) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["tasks"])

    @routes.get("/tasks/{id}/progress", responses=errors(404))
    async def get_progress(id: Hash) -> rest.TaskProgress:
        """How far the task is. Any node answers: it asks the executor, at most four times a second."""
        return await progresses.of_task(archive.task(resources.unhex(id, "id")))

    return routes
