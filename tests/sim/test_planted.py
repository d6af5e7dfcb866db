"""Each planted bug of `make mutants` still fits the source that it changes, and some are hunted here, too."""

import pytest

from chain.mutants import MUTANTS as CONTRACT
from chain.mutants import mutate
from edgora.contracts import build
from sim.mutants import hunt
from sim.mutations import MUTANTS as LEDGER
from support.checks.planted import Edit, check_places, hunt_all
from unit.market.mutants import MUTANTS as MARKET
from unit.market.mutants import attack


@pytest.mark.parametrize("mutant", LEDGER, ids=lambda mutant: mutant.name)
def test_of_the_ledger(mutant) -> None:
    check_places(mutant.edits)


@pytest.mark.parametrize("edit", MARKET.values(), ids=MARKET)
def test_of_the_market(edit: Edit) -> None:
    check_places([edit])


def test_of_the_contract() -> None:
    sources = build.read_sources()
    for edit in CONTRACT.values():
        assert mutate(edit, sources) != sources


@pytest.mark.slow
def test_some_are_caught() -> None:
    found = {
        **hunt_all(["send_before_sync", "tip_not_reported"], hunt, str, jobs=1),
        **hunt_all(["room not reduced", "one Held enough"], attack, str, jobs=1),
    }
    assert None not in found.values()
