"""Compares this node's engines with the consortium's. Another engine may count other fuel, so it must file nothing."""

from edgora.compute.generations import PORTABLE_FIX, target_of
from edgora.node.view.member import Member
from edgora.wire.tasks.runtimes import CLASSIC, kind_of
from edgora.wire.troubles import Trouble


def has_engine(member: Member, runtime: str, engine: str) -> bool:
    return member.engines.get(runtime) == engine


def engine_trouble(member: Member) -> Trouble | None:
    """Return the trouble if another engine than this node's counts for one of its runtimes, or none does."""
    if not member.follower.has_working_rules:  # no server advertises until then
        return None
    counting = member.market.engines()
    problems, troubled = [], []
    for runtime, own in sorted(member.engines.items()):
        if not kind_of(runtime).is_sandboxed:  # the duties `models` and `environments` say where it stands
            continue
        name, agreed = f"runtime {runtime}" if runtime else "the classic runtime", counting.get(runtime)
        if agreed != own:
            troubled.append(runtime)
        if agreed is None:
            problems.append(f"too few validators have the same engine for {name}, so its tasks wait")
        elif agreed != own:
            problems.append(f"for {name} this node runs {own} and the consortium {agreed}, so it takes no such tasks")
    if not problems:
        return None
    cause, needed = ", and ".join(problems), 2 * member.market.execution.f + 1
    if all(kind_of(runtime).is_installed for runtime in troubled):
        return Trouble(cause, f"run `edgora runtime install` on {needed} or more validators of one release")
    if _differ_in_processors(member):
        return Trouble(cause, PORTABLE_FIX)
    return Trouble(cause, f"install on this node and {needed - 1} or more validators the same wasmtime")


def _differ_in_processors(member: Member) -> bool:
    listed = (terms.engine(CLASSIC) for terms in member.market.execution.validator_terms() if terms is not None)
    return len({target_of(engine) for engine in (member.engines[CLASSIC], *listed) if engine}) > 1
