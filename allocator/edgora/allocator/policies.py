"""Looks up a server's policy for live rounds by the name in its scenario.

A live round allocates the open tasks of a running platform. A paper is the package of one research paper's solvers.

    greedy-global, associated    the built-in policies (`greedy`)
    deadline                     another, which needs the times of a round
    adaptive                     another, which learns from round to round (`adaptive`)
    SOLVER                       a solver of the paper mta
    PAPER:SOLVER                 a solver of another paper that supports live rounds, for example baas:pair-q
    module:object                a user's policy
    PAPER:module:object          a user's policy with the same interface as that paper's policies
    PAPER:FILE.npz, PAPER:job:ID trained weights (`own_policies`)

Options may follow a name (`formats.policy_options`). They go to the solver, or to the class of a user's policy.

A server keeps running if its paper cannot be used. In each round it reports why it proposes nothing, and the market's
built-in greedy plan remains as the fallback.
"""

import re
from collections.abc import Mapping
from typing import Any

from edgora.allocator import own_policies, papers
from edgora.allocator.formats.arrays import Settings
from edgora.allocator.formats.policy_options import split_options
from edgora.allocator.greedy import Associated, Deadline, GreedyGlobal
from edgora.allocator.learn.network import read
from edgora.allocator.live import LivePolicy, LiveRound
from edgora.allocator.registry import PolicyRunner, Solvers, policy, user_policy
from edgora.allocator.solvers import Found, Search, read_table_answer, solver_of, table_of
from edgora.wire.errors import Refused

_BUILT_IN: Mapping[str, type[Any]] = {"greedy-global": GreedyGlobal, "associated": Associated, "deadline": Deadline}
_ADAPTIVE = "adaptive"


class _BuiltInSolvers:
    """The built-in solvers. Implements `registry.Solvers`."""

    def solver(self, name: str, settings: Settings) -> Any:
        return solver_of("the platform", _BUILT_IN, name, settings)

    def search(self, solver: Any, instance: object, search: Search) -> Found:
        if isinstance(solver, Deadline):
            if not isinstance(instance, LiveRound):
                raise Refused("deadline decides only rounds of tasks", field="policy")
            return solver.on_round(instance.table, instance.time, instance.deadline)
        found: Found = solver.on_table(table_of(instance), search)
        return found

    def foreign(self, answer: object, instance: object) -> Found:
        # The answer comes from a user's policy.
        return read_table_answer(answer, table_of(instance))


class _UnavailablePolicy:
    """A placeholder for a solver whose paper cannot be used. It refuses every round with the reason."""

    def __init__(self, name: str, reason: str) -> None:
        self.name = name
        self._reason = reason

    def propose(self, instance: object, budget_s: float) -> Found:  # noqa: ARG002  # the Protocol's signature
        raise Refused(self._reason)


def paper_of(name: str) -> str | None:
    """Return the paper whose problem the named policy solves. A built-in policy and `module:object` have none."""
    name = split_options(name)[0]
    paper, unprefixed = papers.split_policy_name(name, papers.DEFAULT_PAPER)
    return paper if name not in {*_BUILT_IN, _ADAPTIVE} and (":" not in name or unprefixed != name) else None


def is_bundled(name: str) -> bool:
    """Return whether a name can only mean a policy of ours or of an installed paper, and no user's module or file."""
    # A name with options is not: they may name a file.
    return re.fullmatch(r"[\w-]+", papers.split_policy_name(name, papers.DEFAULT_PAPER)[1]) is not None


def is_available(policy: object) -> bool:
    """Return whether a policy of `live_policy` can run at all."""
    return not isinstance(policy, _UnavailablePolicy)


def live_policy(name: str, *, seed: int = 0) -> LivePolicy:
    """Return the named policy. Raises NotFound or Refused if the name is invalid."""
    paper = paper_of(name)
    if paper is not None and paper not in papers.names():
        return _UnavailablePolicy(name, f"{paper} is not installed")
    try:
        return policy_runner(name, seed, {})
    except papers.UnusablePaper as error:
        return _UnavailablePolicy(name, error.detail)


def policy_runner(name: str, seed: int, settings: Settings) -> PolicyRunner:
    """As `live_policy`, with a solver's options. Raises Refused, too, if the policy's paper cannot be used."""
    runner = _runner(*split_options(name), seed, settings)
    runner.name = name
    return runner


def _runner(name: str, options: Settings, seed: int, settings: Settings) -> PolicyRunner:
    if name == _ADAPTIVE:
        from edgora.allocator.adaptive import Adaptive  # only it needs scipy

        if given := {**options, **settings}:
            raise Refused(f"{name} has no options", field=min(given), fix="leave them out")
        return PolicyRunner(_BuiltInSolvers(), name, seed, {}, Adaptive())
    if name in _BUILT_IN:
        return PolicyRunner(_BuiltInSolvers(), name, seed, {**options, **settings}, None)
    paper, unprefixed = papers.split_policy_name(name, papers.DEFAULT_PAPER)
    if (weights := own_policies.trained_file(unprefixed)) is not None:
        _, header = read(weights, "policy")
        if (trained := header.get("problem")) != paper:
            raise Refused(f"{unprefixed} is a policy of {trained}: name it {trained}:{unprefixed}", field="policy")
        with_file = {**options, **settings, "file": str(weights)}
        return PolicyRunner(papers.load_part(paper, "rounds", "policy"), str(header.get("algo")), seed, with_file, None)
    if ":" not in unprefixed:  # a `PAPER:` prefix overrides the default
        return policy(papers.DEFAULT_PAPER, name, seed=seed, settings={**options, **settings})
    solvers: Solvers = _BuiltInSolvers() if unprefixed == name else papers.load_part(paper, "rounds")
    return PolicyRunner(solvers, name, seed, settings, user_policy(unprefixed, options))
