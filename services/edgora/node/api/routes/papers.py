"""Routes for the decisions of the papers' algorithms on this platform."""

from dataclasses import replace
from typing import Annotated, Literal

from fastapi import APIRouter, Query

from edgora.node.api.routes.lazy import lazy_router
from edgora.node.duties.decisions import DecisionLog
from edgora.web.pages import page, page_if_asked
from edgora.web.parameters import DEFAULT_LIMIT, Cursor, Limit, OptionalLimit, PaperName
from edgora.web.problems import errors
from edgora.wire import rest
from edgora.wire.errors import NotFound


def router(log: DecisionLog, *, development: bool) -> APIRouter:
    routes = lazy_router(prefix="/v1", tags=["market"])

    def papers_at_work() -> list[rest.Paper]:
        newest = {name: next(log.in_effect(name), None) for name in log.papers()}
        return [
            rest.Paper(name=name, newest=replace(entry[1], instance=None), tallies=log.tallies(name))
            for name, entry in newest.items()
            if entry is not None
        ]

    @routes.get("/papers")
    async def list_papers(cursor: Cursor = None, limit: OptionalLimit = None) -> rest.PaperPage:
        """The papers whose algorithms have decided something, each with its newest decision and its sums."""
        papers = papers_at_work()
        items, next_cursor = page_if_asked(papers, papers.index, cursor, limit)
        return rest.PaperPage(items=items, cursor=next_cursor)

    @routes.get("/papers/{paper}/decisions", responses=errors(404))
    async def list_decisions(
        paper: PaperName,
        cursor: Cursor = None,
        limit: Limit = DEFAULT_LIMIT,
        kind: Literal["round", "plan", "grants", "slot"] | None = None,
        instance: Annotated[bool, Query(description="whether the first item has its instance")] = False,
        contested: Annotated[bool, Query(description="only rounds in which tasks competed for a server")] = False,
    ) -> rest.DecisionPage:
        """A paper's recent decisions, newest first, each with its measure beside that of the paper's baseline."""
        if paper not in log.papers():
            names = ", ".join(known.name for known in papers_at_work()) or "none so far"
            raise NotFound(f"no decision of {paper} is known here", field="path.paper", fix=f"papers at work: {names}")
        of_kind = (entry for entry in log.in_effect(paper) if kind in {None, entry[1].kind})
        items, next_cursor = page((entry for entry in of_kind if entry[1].is_contested or not contested), cursor, limit)
        items = [item if instance and item is items[0] else replace(item, instance=None) for item in items]
        return rest.DecisionPage(items=items, cursor=next_cursor)

    @routes.post("/dev/decisions", status_code=204, responses=errors(404, 413), tags=["operations"])
    async def tell_decisions(report: rest.FleetReport) -> None:
        """Report what a fleet's devices have decided, and which plans their tasks followed. On development chains only."""
        if not development:
            raise NotFound(
                "this is not a development chain", fix="nothing needs the devices' decisions: leave them out"
            )
        log.add_report(report)

    return routes
