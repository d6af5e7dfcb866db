"""A request above 1 MB gives what a small one gives, and a wrong one is refused in a fraction of a parser's memory."""

import json
import multiprocessing
import random
import re
import tracemalloc
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from functools import cache, partial
from pathlib import Path

import numpy as np
import pytest

from edgora.allocator import registry
from edgora.allocator.allocd.jobs import short_work
from edgora.allocator.allocd.jobs.redecide import redecide
from edgora.allocator.allocd.jobs.requests import read_job
from edgora.allocator.baas import instance as baas
from edgora.allocator.dpe import instance as dpe
from edgora.allocator.mta import instance as mta
from edgora.wire.encoding.large_json import LARGE_BYTES, MOST_VALUES
from edgora.wire.errors import Refused, TooLarge
from support.checks.planted import call_in_file

PADDING = b" " * LARGE_BYTES
DRAWN = {
    "long lists": ("mta", {"n": 2, "m": 3000}, "greedy"),
    "many rows": ("dpe", {"N": 600, "M": 2}, "gucaa"),
    "long rows": ("baas", {"U": 3, "M": 600}, "random"),
    "many slots": ("baas", {"U": 2, "M": 2, "slots": 80}, "random"),
    "large slots": ("baas", {"U": 600, "M": 1, "slots": 3}, "random"),
}
NUMBER = re.compile(rb"(?<=[\[,])-?\d[\d.e+-]*")
WRONG_NUMBERS = [b'"a,]"', b"null", b"[]", b"[1]", b"{}", b"-7", b"1,1", b"1.5", b"1e999", b"true", b"1]", b"1],[1"]


@cache
def documents(kind):
    name, settings, solver = DRAWN[kind]
    problem = registry.problem(name)
    instance = problem.draw(0, settings)
    return problem, problem.dump_instance(instance), problem.dump_solution(registry.solve(name, solver, instance))


def outcome(read, text):
    try:
        return read(text)
    except Refused as refusal:
        return refusal.field, refusal.detail


@pytest.mark.parametrize("is_solution", [False, True], ids=["instance", "solution"])
@pytest.mark.parametrize("kind", DRAWN)
def test_a_large_document_gives_the_result_or_the_refusal_of_a_small_one(kind, is_solution):
    problem, instance, solution = documents(kind)
    loaded = problem.load_instance(instance)

    def read(text):
        if is_solution:
            return problem.dump_solution(problem.load_solution(text, loaded))
        return problem.dump_instance(problem.load_instance(text))

    text, chance = solution if is_solution else instance, random.Random(kind)
    assert read(text + PADDING) == read(json.dumps(json.loads(text), indent=1).encode() + PADDING) == text
    numbers = list(NUMBER.finditer(text))
    for wrong in WRONG_NUMBERS:
        number = chance.choice(numbers)
        changed = text[: number.start()] + wrong + text[number.end() :]
        large, small = outcome(read, changed + PADDING), outcome(read, changed)
        # The syntax of a large one is checked first, so it may name a later fault.
        assert large == small or (large[0] == "$" and b"]" in wrong and isinstance(small, tuple))


@pytest.mark.parametrize("kind", DRAWN)
def test_a_large_request_is_scored_like_a_small_one(kind):
    problem, instance, solution = documents(kind)
    body = b'{"instance":%b,"solution":{"trace":"/no/such/file",%b}' % (instance, solution[1:])
    score = short_work.score(problem.name, body)
    assert json.loads(score)["holds"]
    assert short_work.score(problem.name, body + PADDING) == score


@pytest.mark.parametrize(("tasks", "servers", "has_pairs"), [(3000, 2, False), (2, 3000, False), (1500, 2, True)])
def test_a_large_plain_table_keeps_each_number_in_its_place(tasks, servers, has_pairs):
    value = np.arange(tasks * servers).reshape(tasks, servers)
    table = {"value": value.tolist(), "weight": list(range(tasks)), "room": [9] * servers}
    if has_pairs:
        pairs = list(np.ndindex(tasks, servers))
        table = {"task": [f"task {j}" for j, _ in pairs], "server": [i for _, i in pairs], "room": [9] * len(pairs)}
        table |= {"value": value.ravel().tolist(), "weight": [j for j, _ in pairs]}
    loaded = registry.problem("mta").load_instance(json.dumps(table).encode() + PADDING)
    assert loaded.value.tolist() == value.T.tolist()
    assert loaded.weight.tolist() == [list(range(tasks))] * servers


def test_only_an_instance_and_a_solution_may_have_more_than_the_most_values():
    slots = [baas.EXAMPLE] * 4_000  # each has 18 values
    body = json.dumps({"kind": "solve", "problem": "baas", "solver": "random"} | {"instance": {"slots": slots}})
    body = body.replace('{"slots"', '{"params": {"horizon": 4000}, "slots"').encode() + PADDING
    assert registry.problem("baas").load_instance(bytes(read_job(body).instance)).T == 4_000
    with pytest.raises(TooLarge, match=f"more than {MOST_VALUES:,} values"):
        read_job(body.replace(b'"instance"', b'"settings"'))


SOLVERS = {"mta": "greedy", "dpe": "gucaa", "baas": "random", "privacy": "random"}
EXAMPLES = {"mta": mta.EXAMPLE, "dpe": dpe.EXAMPLE, "baas": {"params": {"horizon": 10**5}}}
PLAIN = {"value": [1], "weight": [1], "room": [1] * 100}


def solve(name):
    return lambda body: short_work.solve(name, body, Path())


def in_instance(name, field):
    """Return the work, and a request to solve an example in which "*" stands for the value of a field."""
    name, example = ("mta", PLAIN) if name == "plain" else (name, EXAMPLES[name])
    return solve(name), json.dumps({"solver": SOLVERS[name], "instance": example | {field: "*"}})


def in_solution(name, field, **others):
    solution = json.loads(solve(name)(json.dumps({"solver": SOLVERS[name]}).encode()))
    return partial(short_work.score, name), json.dumps({"solution": solution | {field: "*"} | others})


def in_body(work, body):
    return lambda: (work, body)


def instance(*place):
    return partial(in_instance, *place)


def solution(*place, **others):
    return partial(in_solution, *place, **others)


SLOT = '{"d":[1,1,1],"xi":[1,1,1],"tau":[1,1,1],"b":[1,1,1,1,1,1,1,1,1,1],"f":[1,1,1,1,1,1,1,1,1,1]}'
WIDE = ('"😀', "a", '"')
WRONG = {
    "empty lists": (instance("mta", "price"), ("[", "[],", "[]]"), r"price\[0\]: expected `float`"),
    "too many numbers": (instance("mta", "size"), ("[", "1,", "1]"), r"size must be numbers of the shape \(3,\)"),
    "a wrong last number": (instance("mta", "price"), ("[", "1,", "-1]"), r"price\[625000\] is -1"),
    "many rows": (instance("dpe", "gain"), ("[", "[1],", "[1]]"), r"shape \(312501, 1\)"),
    "a long first row": (instance("dpe", "gain"), (f"[{[1] * 10**5},", "[],", "[]]"), "gain must be a table"),
    "one long row": (instance("dpe", "gain"), ("[[", "1,", "1]]"), r"shape \(1, 625001\)"),
    "empty slots": (instance("baas", "slots"), ("[", "{},", "{}]"), "slots has 416667 entries"),
    "a wrong last slot": (instance("baas", "slots"), ("[", f"{SLOT},", f"{SLOT.replace('1', '0')}]"), r"\.d\[0\] is 0"),
    "slots of some kB": (
        instance("baas", "slots"),
        ("[", f"{json.dumps(dict.fromkeys('dbf', [1] * 1500))},", "{}]"),
        "xi",
    ),
    "a plain table": (instance("plain", "value"), ("[", "1,", "1]"), "weight must be numbers"),
    "a text for a number": (instance("plain", "value"), ('["NaN",', "1,", "1]"), r"value\[0\]: expected"),
    "rows of a plain table": (instance("plain", "value"), ("[", "[],", "[]]"), "value must be numbers"),
    "a long row of a plain table": (instance("plain", "value"), ("[[", "1,", "1]]"), "value must be numbers"),
    "names in a plain table": (instance("plain", "task"), ("[", '"ab",', '"ab"]'), "differ in length"),
    "numbers for a slot": (instance("baas", "slots"), ("[[", "1,", "1]]"), r"slots\[0\]: expected `object`"),
    "an unknown field": (instance("mta", "notes"), ("[", "{},", "{}]"), "unknown field `notes`"),
    "quoted integers": (instance("mta", "size"), ("[", '"10000000000000000",', "1]"), "size must be numbers"),
    "a wide text": (instance("mta", "size"), WIDE, "size: expected `array`"),
    "a wide problem": (instance("mta", "problem"), WIDE, "problem: invalid enum value"),
    "a wide field": (in_body(solve("mta"), '{"*":1}'), WIDE, "unknown field"),
    "a wide solver": (in_body(solve("mta"), '{"solver":"*"}'), WIDE, "solver: expected `str` of length"),
    "settings": (in_body(solve("mta"), '{"settings":{"a":"*"}}'), ("[", "1000,", "1]"), "65,536 values"),
    "a job": (in_body(read_job, '{"instance":{"a":"*"}}'), ("[", "[],", "[]]"), "`kind`"),
    "a decision": (in_body(redecide, '{"decision":{"placements":"*"}}'), ("[", "{},", "{}]"), "65,536 values"),
    "a long claim": (solution("mta", "server_utility"), ("[", "1,", "1]"), "server_utility has 625001 entries"),
    "a long plan": (solution("dpe", "phi"), ("[", "1,", "1]"), "phi must be numbers"),
    "a long policy": (solution("privacy", "policy"), ("[[[[", "1,", "1]]]]"), "policy must be chances"),
    "notes beside a wrong plan": (solution("mta", "info", plan=[]), ('{"a":[', "{},", "{}]}"), "plan must be integers"),
}


def bodies_taken(name):
    place, (start, repeated, end), said = WRONG[name]
    work, template = place()
    with suppress(Refused):
        work(template.encode())  # loads the modules
    body = template.replace('"*"', start + repeated * (LARGE_BYTES * 5 // 4 // len(repeated)) + end).encode()
    tracemalloc.start()
    try:
        with pytest.raises(Refused, match=said):
            work(body)
        return 1 + tracemalloc.get_traced_memory()[1] / len(body)
    finally:
        tracemalloc.stop()


@pytest.fixture(scope="module")
def in_fresh_process():
    """tracemalloc also counts other threads, and the table of interned strings, which has 15 MB after many tests."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
        yield lambda name: process.submit(call_in_file, __file__, "bodies_taken", name).result()


@pytest.mark.slow
@pytest.mark.parametrize("name", WRONG)
def test_a_refusal_takes_less_than_ten_times_the_body(in_fresh_process, name):
    assert in_fresh_process(name) < 10


def test_an_object_with_ever_new_names_is_refused_early():
    body = json.dumps({"solver": "greedy", "instance": dict.fromkeys(range(150_000), 0)}).encode()
    with pytest.raises(TooLarge, match="more than 1,024 fields"):
        solve("mta")(body)
