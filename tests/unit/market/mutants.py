"""Planted bugs that J1-J10 must catch (market.md 10): `python tests/unit/market/mutants.py [name ...]`.

The seeded load runs against the changed market with `invariants.Watch` after every block, and nothing else: no model, no
directed test. A mutant is killed if a watched run finds something; the sound market must survive all of them.
Exit code 1 if any mutant survives or the sound market is accused.
"""

import sys
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parents[2]))

from support.checks.planted import Edit, hunt_all, plant

SEEDS = range(1, 9)
BLOCKS = 160
SOUND = "no mutant"

MUTANTS = {
    "room not reduced": Edit(
        "edgora.market.tasks.lifecycle",
        "replace(server, used=server.used + weight)",
        "replace(server, used=server.used)",
    ),
    "room of a plan not reduced": Edit(
        "edgora.market.model.rules", "room[i] -= table.weight[j][i]\n            total", "total"
    ),
    "room of a proposal not reduced": Edit(
        "edgora.market.model.rules", "room[i] -= table.weight[j][i]\n        value", "value"
    ),
    "value unchecked": Edit(
        "edgora.market.model.rules", "require(value == from_u128(allocation.value), ", "require(True, "
    ),
    "greedy floor off": Edit(
        "edgora.market.model.rules", "if value * BASIS_POINTS < floor_bps * greedy_value:", "if False:"
    ),
    "late paid": Edit(
        "edgora.market.audits.audit", "in_time = result.done_ms <= task.offer.deadline_ms", "in_time = True"
    ),
    "audit minority paid": Edit(
        "edgora.market.audits.verdicts", "if sum(map(execution.counts, agreeing)) > execution.f:", "if agreeing:"
    ),
    "reserved not freed": Edit(
        "edgora.market.tasks.lifecycle",
        "reserved=account.reserved - gas.max_task_cost(execution, offer)",
        "reserved=account.reserved",
    ),
    "lambda dust lost": Edit(
        "edgora.wire.chain.settlement",
        "return Wei(source_share), Wei(wei - source_share)",
        "return Wei(source_share), Wei(wei * (BASIS_POINTS - lambda_bps) // BASIS_POINTS)",
    ),
    "expired left open": Edit(
        "edgora.market.model.execution",
        "return max(0, offer.deadline_ms - self.params.slack_ms - shortest_ms) + 1",
        "return None",
    ),
    "one Held enough": Edit(
        "edgora.market.tasks.checks", "len(holder_times) > execution.f, ", "len(holder_times) > 0, "
    ),
    "memory not allocated": Edit("edgora.market.model.rules", "    if server.memory_mib:\n", "    if False:\n"),
    "long runs take no seat": Edit("edgora.market.model.rules", "> times.LONG_MS", "> 10**9"),
    "slow on the executor's word": Edit(
        "edgora.market.audits.slow_runs",
        "min(claim, _largest(execution.confirmations_needed(task), timings.values()))",
        "claim",
    ),
    "one auditor refutes": Edit("edgora.market.audits.slow_runs", "len(refuting) > f and", "len(refuting) > 0 and"),
    "one auditor that complains fines": Edit(
        "edgora.market.audits.verdicts", "len(complaints) > execution.f:", "len(complaints) > 0:"
    ),
    "cancel does not cap the charge": Edit("edgora.market.audits.slow_runs", "if not run.cancel_ms or", "if True or"),
    "verified by chance only": Edit(
        "edgora.market.audits.slow_runs", "return is_claim(task) or is_verified(task)", "return is_claim(task)"
    ),
    "any engine will do": Edit(
        "edgora.market.model.execution", "engine is not None and terms.engine(offer.runtime) == engine and ", ""
    ),
    "auditors paid beyond the reserve": Edit(
        "edgora.market.model.costs", "return spare_units // auditors * offer.LINE_FUEL", "return offer.fuel_limit"
    ),
    "batch not frozen": Edit("edgora.market.payments.settlement", "    if reason is None:\n", "    if True:\n"),
}


def attack(name: str) -> str | None:
    """What the watched load finds wrong with a mutant, or with the sound market; None: nothing. Changes this process."""
    if name != SOUND:
        plant([MUTANTS[name]])
    from unit.market.test_market_machine import run

    for seed in SEEDS:
        try:
            run(seed, BLOCKS, with_model=False)
        except AssertionError as found:
            sentence = str(found).splitlines()[0] if str(found) else "an assertion failed"
            return f"seed {seed}: {sentence}"
    # No load is as long as a grace.
    ending = pytest.main(["-qqx", "--tb=no", str(Path(__file__).parent / "audits" / "test_grace.py")])
    return "a test of the grace fails" if ending == pytest.ExitCode.TESTS_FAILED else None


def main(names: list[str]) -> int:
    found = hunt_all(names or [SOUND, *MUTANTS], attack, lambda what: what or "nothing found")
    wrong = [name for name, what in found.items() if (what is None) != (name == SOUND)]
    for name in wrong:
        print(f"{name}: {'accused' if name == SOUND else 'SURVIVED'}")
    return 1 if wrong else 0


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1:]))
