"""The check of a policy's name before it is stored or voted on. It needs no solver, since a node's image has none."""

from contextlib import suppress
from difflib import get_close_matches
from importlib.util import find_spec

from edgora.allocator import papers
from edgora.allocator.formats.policy_options import split_options
from edgora.wire.errors import Refused

_BUILT_IN = ("greedy-global", "associated", "deadline", "adaptive")
_SLIP = 0.75
"""A prefix that is so similar to one of ours is taken for a slip of the hand."""


def check_policy_name(name: str, field: str, part: papers.Part = "rounds", default: str = papers.DEFAULT_PAPER) -> None:
    """Raise Refused, with the nearest name, if `name` means a solver that our papers do not have for that `part`.

    A name without a prefix belongs to the paper `default`. Users' modules, files and papers pass unchecked.
    """
    ours = papers.bundled()
    stated = name
    name, options = split_options(name) if part != "plans" else (name, {})
    paper, solver = papers.split_policy_name(name, default)
    if not name or paper not in ours or solver.endswith(".npz") or solver.startswith("job:"):
        return
    known = [f"{key}:{each}" for key, one in ours.items() if getattr(one, part) for each in one.solvers]
    known += [each.partition(":")[2] for each in known if each.startswith(f"{default}:")]
    known += _BUILT_IN if part == "rounds" else ()
    if name in known and options and part == "rounds":
        _check_options(stated, field)
    if name in known or not known or (":" in solver and _may_be_a_module(name, solver, known)):
        return
    by_lower_case = {each.lower(): each for each in known}
    nearest = by_lower_case[get_close_matches(name.lower(), by_lower_case, 1, 0)[0]]
    raise Refused(f"there is no policy {name!r}", field=field, fix=f"did you mean {nearest}?")


def _check_options(name: str, field: str) -> None:
    """Raise Refused for an option that the solver does not take. Without the solvers, the allocator does so at its start."""
    with suppress(ImportError):
        from edgora.allocator.policies import live_policy

        try:
            live_policy(name)
        except Refused as error:
            raise Refused(error.detail, field=f"{field}.{error.field}", fix=error.fix) from None


def _may_be_a_module(name: str, solver: str, known: list[str]) -> bool:
    """Whether this is `module:object`, and not `PAPER:SOLVER` with a mistyped paper. The module may be on another host."""
    package = solver.partition(":")[0].partition(".")[0]
    prefix, _, rest = name.partition(":")
    having_it = [each.partition(":")[0] for each in known if each.partition(":")[2] == rest]
    return not get_close_matches(prefix, having_it, 1, _SLIP) or (package.isidentifier() and bool(find_spec(package)))
