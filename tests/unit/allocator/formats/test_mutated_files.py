"""Damaged instance and solution files of the problems: refused by field, or read and then good for an answer."""

import json

import pytest

from edgora.allocator import registry
from edgora.wire.errors import Refused
from support.checks.damage import mutations

CHEAP = {
    "mta": ("greedy", {"n": 3, "m": 5}),
    "tcr": ("gucaa", {"N": 4, "M": 2}),
    "dpe": ("gucaa", {"N": 4, "M": 2}),
    "baas": ("greedy", {"U": 4, "M": 2}),
}
INSTANCES, SOLUTIONS = 150, 105


@pytest.mark.parametrize("problem", CHEAP)
def test_damaged_files_are_refused_by_field_or_read(problem: str) -> None:
    solver, settings = CHEAP[problem]
    room = registry.problem(problem)
    whole = room.draw(3, settings)
    solved = room.dump_solution(registry.solve(problem, solver, whole))

    def take_instance(data: bytes) -> None:
        instance = room.load_instance(data)
        room.score(instance, registry.solve(problem, solver, instance))

    def take_solution(data: bytes) -> None:
        room.score(whole, room.load_solution(data, whole))

    for take, good, count in (
        (take_instance, room.dump_instance(whole), INSTANCES),
        (take_solution, solved, SOLUTIONS),
    ):
        take(good)
        refusals = []
        for data in mutations(count, 11, json.loads(good)):
            try:
                take(data)
            except Refused as refusal:
                refusals.append(refusal)
        assert all(refusal.field and refusal.detail.isprintable() for refusal in refusals)
        assert len(refusals) > count // 3
