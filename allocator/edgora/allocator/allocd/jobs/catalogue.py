"""What the installed papers offer over REST: their problems and solvers, and the types and examples of their bodies.

It is read in a child process, because that imports every solver's libraries.
"""

import logging
import pkgutil
from functools import cache
from typing import Any

import msgspec

from edgora.allocator import papers, registry
from edgora.allocator.allocd.jobs.short_work import DrawRequest, ScoreRequest, SolveRequest
from edgora.allocator.allocd.rest.document import Json, Schemas, request_body
from edgora.allocator.base import BaseProblem, Score, Solution
from edgora.allocator.formats.descriptions import field_descriptions

_log = logging.getLogger(__name__)


class ProblemEntry(msgspec.Struct, frozen=True, kw_only=True):
    """A paper's problem. `algorithm` is the paper's own solver, and a job can train the `learners`.

    `settings` has the JSON schema of each setting with which an instance is drawn.
    """

    name: str
    about: str
    algorithm: str | None
    solvers: tuple[str, ...]
    learners: tuple[str, ...]
    settings: Json


class SolverEntry(msgspec.Struct, frozen=True, kw_only=True):
    """A solver of a problem. `settings` has the JSON schema of each of its settings."""

    problem: str
    name: str
    settings: Json


class Catalogue(msgspec.Struct):
    """The lists of problems and solvers, and the papers' parts of the OpenAPI document."""

    problems: list[ProblemEntry] = []
    solvers: list[SolverEntry] = []
    components: Json = {}
    operations: dict[tuple[str, str], tuple[Json, Json]] = {}
    """The request's body and the answer's schema, by problem and verb."""
    job_examples: Json = {}


@cache
def read_catalogue() -> Catalogue:
    catalogue = Catalogue()
    for name in papers.names():
        try:
            _add_paper(catalogue, name)
        except Exception as error:  # a user's paper may raise anything, and must not hide the others
            _log.warning("passed over %s: %s", name, error)
    return catalogue


def _add_paper(catalogue: Catalogue, name: str) -> None:
    paper, problem = papers.paper(name), registry.problem(name)
    entry = ProblemEntry(
        name=name,
        about=paper.about,
        algorithm=next(iter(paper.compared), None),
        solvers=problem.solvers,
        learners=tuple(registry.learning(name).algorithms) if paper.learners else (),
        settings=_settings(*_settings_types(problem)),
    )
    classes = getattr(problem, "solver_classes", {})
    catalogue.problems.append(entry)
    catalogue.solvers += [
        SolverEntry(problem=name, name=solver, settings=_settings(classes.get(solver))) for solver in problem.solvers
    ]
    solve = {"solver": entry.algorithm or problem.solvers[0], "draw": dict(paper.example)}
    catalogue.job_examples[f"solve {name}"] = {"kind": "solve", "problem": name, **solve}
    if entry.algorithm in entry.learners:
        train = {"kind": "train", "problem": name, "algo": entry.algorithm, "settings": {"slots": 400}}
        catalogue.job_examples[f"train {name}"] = train
    _add_operations(catalogue, name, problem, solve)


def _add_operations(catalogue: Catalogue, name: str, problem: registry.Problem, solve: Json) -> None:
    schemas = Schemas(name.title())
    instance, solution, score = map(schemas.of, _document_types(problem))
    typed = {"instance": instance, "solution": solution, "solver": {"type": "string", "enum": list(problem.solvers)}}
    _describe(schemas, name.title(), msgspec.inspect.type_info(_document_types(problem)[0]), set())
    written = getattr(getattr(problem, "instances", None), "EXAMPLE", None)
    about = {"draw": solve["draw"]} if written is None else {"instance": written}
    shown = problem.draw(0, solve["draw"]) if written is None else problem.load_instance(msgspec.json.encode(written))
    trivial = problem.dump_solution(problem.solution(shown, "trivial", 0, problem.nothing(shown), 0.0, 0.0))
    # A learner that was trained for the default size cannot solve a small example.
    solver = getattr(getattr(problem, "instances", None), "EXAMPLE_SOLVER", solve["solver"])
    solve_examples = {name: {"solver": solver, **about}} | ({} if written is None else {f"{name}, drawn": solve})
    for verb, kind, examples, answer in (
        ("draw", DrawRequest, {name: {"seed": 0, "settings": solve["draw"]}}, instance),
        ("solve", SolveRequest, solve_examples, solution),
        ("score", ScoreRequest, {name: {**about, "solution": msgspec.json.decode(trivial)}}, score),
    ):
        catalogue.operations[name, verb] = request_body(schemas.of(kind), examples), answer
        fields = schemas.components[name.title() + kind.__name__]["properties"]
        fields |= {field: schema for field, schema in typed.items() if field in fields}
    catalogue.components |= schemas.components


def _describe(schemas: Schemas, prefix: str, kind: msgspec.inspect.Type, seen: set[type]) -> None:
    """Add the docstrings of the fields to the schemas of all Structs in a type."""
    if isinstance(kind, msgspec.inspect.UnionType):
        for part in kind.types:
            _describe(schemas, prefix, part, seen)
    elif isinstance(kind, msgspec.inspect.CollectionType):
        _describe(schemas, prefix, kind.item_type, seen)
    elif isinstance(kind, msgspec.inspect.StructType) and kind.cls not in seen:
        seen.add(kind.cls)
        properties = schemas.components.get(prefix + kind.cls.__name__, {}).get("properties", {})
        texts = field_descriptions(kind.cls)
        for field in kind.fields:
            text = texts.get(field.name) or texts.get(f"{field.name}_")  # as `lambda_`
            if text and field.encode_name in properties:
                properties[field.encode_name]["description"] = text
            _describe(schemas, prefix, field.type, seen)


def _settings_types(problem: object) -> tuple[Any, ...]:
    if isinstance(problem, BaseProblem):
        return (problem.settings_type,)
    return getattr(getattr(problem, "instances", None), "DRAW_SETTINGS", ())


def _document_types(problem: object) -> tuple[Any, ...]:
    """Return the types of a problem's instance, solution and score."""
    if isinstance(problem, BaseProblem):
        return problem.instance_type, Solution, Score
    return tuple(
        getattr(getattr(problem, module, None), kind, Json)  # a user's paper need not name its types
        for module, kind in (("instances", "InstanceFile"), ("solutions", "Solution"), ("solutions", "Score"))
    )


def _settings(*kinds: Any) -> Json:
    """Return the schemas of the fields of these Structs. Each is a class, its `module:object`, or None."""
    fields: Json = {}
    for kind in filter(None, kinds):
        schemas = Schemas()
        reference = schemas.of(pkgutil.resolve_name(kind) if isinstance(kind, str) else kind)["$ref"]
        fields |= schemas.components[reference.rpartition("/")[2]]["properties"]
    return fields
