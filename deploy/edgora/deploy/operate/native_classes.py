"""Finds the native runtimes that too few servers share, as happens when their processors differ."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from edgora.wire import rest
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.tasks.classes import is_class, short_name
from edgora.wire.tasks.environments import is_environment


class Shortfall(NamedTuple):
    """An installed model or an environment, none of whose classes has enough servers."""

    name: str
    sentence: str
    fix: str


def shortfalls(servers: Sequence[rest.Server], validators: Sequence[str]) -> Iterator[Shortfall]:
    """`validators` are their addresses. A model's class needs validators, and an environment's any servers that audit."""
    needed = 2 * max_faulty(len(validators)) + 1
    members = defaultdict[str, dict[str, list[int]]](dict)
    for server in servers:
        terms = server.advert.terms if server.advert and server.audits else None
        for runtime, engine in terms.runtimes.items() if terms else ():
            if is_class(runtime) and server.signer in validators:
                members[short_name(runtime)].setdefault(runtime, []).append(server.id)
            elif is_environment(runtime) and engine == runtime:  # the others are approvals
                members[short_name(runtime).rpartition("/")[0]].setdefault(runtime, []).append(server.id)
    for name, classes in sorted(members.items()):
        largest = max(classes.values(), key=len)
        if len(largest) < needed:
            groups = "; ".join(", ".join(map(str, ids)) for ids in classes.values())
            lack, who = (
                ("gets no tasks", "validators") if is_class(name) else ("cannot be verified", "auditing servers")
            )
            yield Shortfall(
                name,
                f"{name} {lack}: one class needs {needed} {who}, and its classes have the servers {groups}",
                f"serve it on {needed - len(largest)} more of the {who}, with the processor and software of server "
                f"{largest[0]}; work in the sandbox is verified on any processor",
            )
