"""The embedded platform with its board, as the browser's tests and the pictures of docs/board.md use it. No pytest in here."""

import json
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from edgora.adapters.net.loopback import free_port
from edgora.ue.fleet import run_fleet
from edgora.ue.plan import draw_arrivals
from edgora.ue.records import FleetRun
from edgora.wire.tasks.classes import is_class
from support.platforms import web
from support.platforms.embedded import Embedded
from support.platforms.waiting import until
from support.plugins.sizes import sized

SHOTS = Path(__file__).parents[3] / "run" / "browser"
"""Where pictures are kept; not under version control."""
LATELY_S = 120
"""The page shows the last five minutes; so old a fleet leaves a slow machine time to look at it."""
SCENARIO = (
    "name=browser",
    "seed=11",
    "fleet.ues=4",
    "fleet.tasks=10",
    "fleet.rate_per_s=4",
    "plan.cancelled=1",
    "plan.expired=0",
    "market.audit_bps=5000",
    "market.draw_ms=5000",  # a witness may be stopped
    "market.prefer=exact",  # so every round takes proposals
)


def wait_for_classes(nodes: Sequence[str], count: int) -> None:
    """Wait until every server has tested so many installed models and offers them. No event tells that."""

    def offered(server: Any) -> int:
        return sum(map(is_class, server["advert"]["terms"]["runtimes"]))

    def least(url: str) -> int:
        return min(map(offered, web.get(f"{url}/v1/servers").json()["items"]))

    until(lambda: min(map(least, nodes)) >= count, 0.3)


class BoardPlatform(Embedded):
    """An embedded platform with a board, and what a fleet did on it."""

    def __init__(self, *settings: str, paced: bool = True, **how: Any) -> None:
        super().__init__(*SCENARIO, *settings, board=free_port(), paced=paced, **how)
        self.fleet: FleetRun | None = None
        self._played_s = 0.0

    @property
    def url(self) -> str:
        """The board's page."""
        assert self.cluster.board_url is not None
        return self.cluster.board_url

    def play(self, most_tasks: int | None = None) -> FleetRun:
        """The scenario's fleet, until each of its tasks has ended; it stays at `fleet`."""
        scenario = self.cluster.scenario
        arrivals = draw_arrivals(scenario.fleet, scenario.plan, scenario.seed)[:most_tasks]
        self.fleet = self.run(
            run_fleet(
                scenario.fleet,
                arrivals,
                scenario.seed,
                self.cluster.urls,
                self.cluster.places,
                genesis_id=self.genesis_id,
            )
        )
        self._played_s = time.monotonic()
        return self.fleet

    def late_tasks(self) -> list[Any]:
        """The newest fleet's tasks that were ordered. It plays again if the page would soon forget them."""
        if self.fleet is None or time.monotonic() - self._played_s > LATELY_S:
            self.play(sized(3, None))
        assert self.fleet is not None
        sent = {record.task for record in self.fleet.records}
        return [task for task in self.json("/v1/tasks?limit=200")["items"] if task["id"] in sent]

    def events(self, task: str) -> list[Any]:
        """All events of a task that has ended."""
        body = self.get(f"/v1/tasks/{task}/events?after=0").text
        return [json.loads(line[5:]) for line in body.splitlines() if line.startswith("data:")]

    def json(self, path: str, node: int = 0) -> Any:
        """What a node says: the truth that a view is compared with."""
        answer = self.get(path, node)
        answer.raise_for_status()
        return answer.json()

    def board(self) -> Any:
        """What the board tells its page."""
        answer = web.get(f"{self.url}/board.json")
        answer.raise_for_status()
        return answer.json()

    def break_node(self, index: int, act: str) -> None:
        """Kill, pause, cut off or heal it, through the board's fault panel; the scenario must allow it."""
        order = {"node": index, "act": act}
        answer = web.post(f"{self.url}/faults", json=order, headers={"X-Edgora-Board": "1"})
        answer.raise_for_status()
