"""Plain tables of values and weights, solved and scored in the terms of their files."""

import json
from itertools import product

import numpy as np
import pytest

from edgora.allocator import registry
from edgora.wire.encoding.large_json import LARGE_BYTES
from edgora.wire.errors import Refused

MTA = registry.problem("mta")
PAIRS = (
    "Task;Server;Value;Weight;Room\r\nmap;east;4,5;3;4\r\nmap;west;6;3;3\r\nvoice;west;5;2;3\r\nscan;east;-1;1;4\r\n"
)
HEADING = "task,server,value,weight,room\n"


def solved(data: bytes, solver: str = "exact", **options: object):
    instance = registry.read_instance(MTA, data, options)
    solution = registry.solve("mta", solver, instance)
    assert MTA.score(instance, MTA.load_solution(MTA.dump_solution(solution), instance)).feasible == (
        solution.objective is not None
    )
    return solution


@pytest.mark.parametrize(
    "data",
    [
        PAIRS.encode("utf-16"),
        b"value[0],value[1],weight,room\n4.5,6,3,4\n0,5,2,3\n-1,-1,1\n",
        b'{"value": [[4.5, 6], [0, 5], [-1, -1]], "weight": [[3, 3], [2, 2], [1, 1]], "room": [4, 3]}',
    ],
)
def test_each_layout_gives_the_same_optimum(data: bytes) -> None:
    solution = solved(data)
    assert (list(solution.plan), solution.objective, solution.proven) == ([0, 1, -1], 9.5, True)


@pytest.mark.parametrize(
    ("text", "objective"),
    [
        (HEADING + "render,North,10,4,5\ndetect,north,8,4,5", 10),
        (HEADING + "render,Hall  7,10,4,5\ndetect,hall 7,8,4,5", 10),
        (HEADING + "3d,007,10,4,5\n4k,7.0,8,4,5", 10),
        ("task;server;value;weight;room\na;x;1,250;1;2", 1.25),
        (HEADING + "a,x,1,1,2\nsum,x,2,1,2", 3),
        ("task,value[0],value[1],weight,room\nmap,4,6,3,4\nvoice,1,5,2,3\nTotal,5,11,5,7", 9),
        ('{"value": [[4, 6], [1, 5]], "weight": [3, 2], "room": [4, 3], "goal": "min"}', 7),
        ("note,task,server,value,weight,room\n,a,x,1,1,9\n,b,x,2,2,9\naverage (video),c,x,7,4,9", 10),
        (HEADING + "a,x,1,1,10\nb,x,2,1,10\nTotal,All,3,2,10", 3),
    ],
)
def test_names_numbers_and_totals_are_read_as_in_traces(text: str, objective: float) -> None:
    assert solved(text.encode()).objective == objective


@pytest.mark.parametrize("goal", ["max", "min"])
def test_or_library_places_every_task_as_brute_force_does(goal: str) -> None:
    rng = np.random.default_rng(5)
    problems = [(rng.integers(5, 40, (3, 6)), rng.integers(5, 20, (3, 6)), np.full(3, 26)) for _ in range(3)]
    text = " 3\n" + "".join(f" 3 6\n {' '.join(map(str, np.concatenate(parts, axis=None)))}\n" for parts in problems)
    for number, (value, weight, room) in enumerate(problems, 1):
        sums = [
            value[plan, range(6)].sum()
            for plan in product(range(3), repeat=6)
            if (np.bincount(plan, weight[plan, range(6)], 3) <= room).all()
        ]
        solution = solved(text.encode(), number=number, goal=goal)
        assert solution.objective == solution.bound == (max if goal == "max" else min)(sums)


def test_a_task_is_placed_even_if_all_others_must_give_way() -> None:
    """Task 3 fits only server 0, which moves each of the others from its best server to its worst."""
    solution = solved(b"2 4   10 10 10 0  0 0 0 0   1 1 1 3  1 1 1 9   3 3")
    assert (list(solution.plan), solution.objective, solution.proven) == ([1, 1, 1, 0], 0, True)


def test_a_plan_that_leaves_a_task_out_has_no_value_where_all_are_needed() -> None:
    assert solved(b"1 2  5 6  3 3  4").objective is None


@pytest.mark.parametrize(
    ("text", "options", "words"),
    [
        ("2 3\n1 2 3 4 5 6\n1 2 3", {}, "it has 11 numbers, but 2 servers and 3 tasks need 16"),
        ("1 1 5 1 1", {"number": 2}, "instance.number is 2, and the file has 1"),
        ("1 1 5 1 1", {"goal": "best"}, "goal"),
        (PAIRS + "map;east;1;1;4", {}, "task 'map' on server 'east' has two rows"),
        (PAIRS + "mail;east;1;1;5", {}, "server 'east' has the rooms 4 and 5"),
        ("value,weight,room\n1,-2,3", {}, r"weight\[0\] is -2"),
        ("value,weight\n1,2", {}, "room"),
        ('{"values": [1], "room": [1]}', {}, "`values`; and value, weight are missing"),
        ('{"value": [1]}', {}, "weight, room are missing"),
        (HEADING + "a,x,2,1,5\nmean,,2,1,\nb,x,2,1,5", {}, "line 3 is a row of totals"),
        (PAIRS + "MAP;East;1;1;4", {}, "has two rows"),
        ("task,value[0],weight,room\nmin,1,1,9\nmax,2,1\nmean,7,3", {}, "'mean', but does not add up"),
    ],
)
def test_what_is_wrong_is_named(text: str, options: dict[str, object], words: str) -> None:
    with pytest.raises(Refused, match=words):
        registry.read_instance(MTA, text.encode(), options)


@pytest.mark.parametrize(
    "text",
    [
        '{"goal": "min", "value": [[null, 6], [1, 5]], "weight": [3, 2], "room": [5, 5]}',
        '{"goal": "min", "value": [[4, 6], [1, 5]], "weight": [[null, 3], [2, 2]], "room": [5, 5]}',
        "value[0],value[1],weight,room,goal\nnull,6,3,5,min\n1,5,2,5\n",
    ],
)
def test_null_forbids_a_pair(text: str) -> None:
    solution = solved(text.encode())
    assert (list(solution.plan), solution.objective, solution.proven) == ([1, 0], 7, True)


def test_null_forbids_a_pair_of_a_large_table_and_stands_nowhere_else() -> None:
    def read(value: list[object]):
        table = {"value": value, "weight": [1] * len(value), "room": [9, 9]}
        return MTA.load_instance(json.dumps(table).encode() + b" " * LARGE_BYTES)

    assert read([[1, None], [None, 2]] * 3_000).allowed.T.tolist() == [[True, False], [False, True]] * 3_000
    for wrong in ([[1, None]] * 6_000 + [[1, "NaN"]], [1] * 30_000 + [None]):
        with pytest.raises(Refused, match=rf"value\[{len(wrong) - 1}\]"):
            read(wrong)


def test_fractions_fill_a_room_whatever_their_rounding() -> None:
    assert solved(b'{"value": [1, 1], "weight": [0.1, 0.2], "room": [0.3]}').objective == 2


def test_or_library_may_have_exponents() -> None:
    assert solved(b"1 1 5e-9 1 1").objective == 5e-9


def test_progress_is_told_in_the_terms_of_the_file() -> None:
    told = []
    instance = MTA.load_instance(b'{"value": [[4, 6], [1, 5]], "weight": [3, 2], "room": [4, 3], "goal": "min"}')
    registry.solve("mta", "exact", instance, report=lambda objective, _: told.append(objective))
    assert told[-1] == 7
