"""Work rounds (market.md 11): the servers' policies propose grants of hash power, and the servers mine with real hashes."""

import contextlib
import statistics
from functools import partial

from edgora.allocator.live import propose_grants
from edgora.deploy.scenario import Scenario
from edgora.lab.policy_sim.allocators import Thinking, policies_of_servers
from edgora.lab.policy_sim.ledger import START_MS, Ledger
from edgora.lab.policy_sim.timeline import Timeline
from edgora.market.mining import work_rounds
from edgora.market.mining.grants import eligible_miners
from edgora.wire.errors import EdgoraError
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.work import (
    PPM,
    GrantsInstance,
    WorkParams,
    WorkPayload,
    WorkRoundOpened,
    work_digest,
    work_prefix,
)

_BURST_MS = 100
"""Servers hash in bursts of this length, so that a race that outlasts the run costs nothing more."""


class Races:
    """The work rounds of a consortium that has them."""

    def __init__(self, scenario: Scenario, params: WorkParams, ledger: Ledger, timeline: Timeline) -> None:
        self._params, self._ledger, self._timeline = params, ledger, timeline
        self._thinking = Thinking.of_rounds(scenario)
        policies = policies_of_servers(scenario, self._thinking)
        self._policies = {server: own for server, own in policies.items() if server < scenario.virtual_validators}
        self._ranked: dict[int, int] = {}
        """The reputations for which the next round's grants are proposed."""
        self._granted: list[float] = []
        """For each round, the reputation that its winner is expected to have."""
        ledger.on(WorkRoundOpened, self._on_opened)

    def figures(self) -> dict[str, float | None]:
        reputations = [ppm / PPM for _, ppm in eligible_miners(self._ledger.market.execution)]
        return {
            "grants_reputation": statistics.fmean(self._granted) if self._granted else None,
            "reputation_least": min(reputations),
            "reputation_most": max(reputations),
        }

    def _on_opened(self, event: WorkRoundOpened) -> None:
        ledger, thinking = self._ledger, self._thinking
        ranked, self._ranked = self._ranked or dict(event.trusted), dict(event.trusted)
        powers = [power for _, power in event.grants]
        self._granted.append(statistics.fmean([ranked[server] / PPM for server, _ in event.grants], powers))
        instance = GrantsInstance(event.round + 1, self._params, event.trusted)
        for server, policy in self._policies.items():
            with contextlib.suppress(EdgoraError):  # most policies grant no hash power
                grants, took_ms = thinking.timed(partial(propose_grants, instance, policy, thinking.budget_s))
                ledger.when_seen(server, partial(ledger.file, server, Kind.GRANTS, grants), took_ms)
        self._mine(0)

    def _mine(self, first_nonce: int) -> None:
        """Hash a burst ahead. If nobody finds a proof in it, go on when it is over."""
        ledger, params = self._ledger, self._params
        round_ = ledger.market.execution.state.work_round
        assert round_ is not None
        nonces = range(first_nonce, first_nonce + max(1, params.tries_per_s * _BURST_MS // 1000))
        is_found = False
        for server, _ in round_.grants:
            prefix = work_prefix(WorkPayload(round_.number, round_.previous, round_.batch, server, 0))
            target = work_rounds.target(round_, server).to_bytes(32, "big")
            nonce = next((nonce for nonce in nonces if work_digest(prefix, nonce) < target), None)
            if nonce is not None:
                is_found = True
                proof = WorkPayload(round_.number, round_.previous, round_.batch, server, nonce)
                found_ms = work_rounds.earliest_proof_ms(params, round_, nonce) - START_MS
                self._timeline.at(found_ms, ledger.file, server, Kind.WORK, proof)
        if not is_found:
            next_ms = work_rounds.earliest_proof_ms(params, round_, nonces.stop) - START_MS
            self._timeline.at(next_ms, self._mine, nonces.stop)
