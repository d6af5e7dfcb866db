"""The validators as `GET /v1/info` shows them: the current set, an approved change, and proposed changes."""

from collections.abc import Sequence

from edgora.ledger.execution.executor import Executor
from edgora.node.view import resources
from edgora.wire import rest
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.ledger.members import Member, NextMembers


def membership(executor: Executor, genesis: Genesis) -> rest.Membership:
    """Return the membership as of the last executed block."""
    members = executor.members  # its terms are epochs, each with its validators
    upcoming = members.next_term
    founders = [Member(founder.address, i, founder.link_key) for i, founder in enumerate(genesis.validators)]
    server_of = dict(zip(members.addresses, members.server_ids, strict=True))
    proposed: dict[NextMembers, list[int]] = {}  # the servers that approved each change
    for validator, change in members.approvals.items():
        proposed.setdefault(change, []).append(server_of[validator])
    current = founders if members.term is None else members.term.members  # no term until the validators first change
    return rest.Membership(
        can_change=members.can_change(executor.upgrades.version_at(executor.height + 1)),
        validators=_validators(current),
        upcoming=_next_validators(upcoming.number, upcoming.members, upcoming.first_height) if upcoming else None,
        proposed=[
            _next_validators(change.epoch, change.members, first_height=None, approvers=servers)
            for change, servers in proposed.items()
        ],
    )


def _next_validators(
    epoch: int, members: Sequence[Member], first_height: int | None, approvers: Sequence[int] = ()
) -> rest.NextValidators:
    validators = _validators(members)
    return rest.NextValidators(
        epoch=epoch, validators=validators, first_height=first_height, approved_by=sorted(approvers)
    )


def _validators(members: Sequence[Member]) -> list[rest.Validator]:
    return [resources.build(rest.Validator, member, link_key=resources.hex_of(member.link_key)) for member in members]
