"""Brings a stored ledger to the oldest rules under which this release works (ledger.md 13).

It is an ordinary upgrade: a quorum approves the version, which holds some blocks later. So no state is rewritten.
Later versions stay the operators' decision.
"""

import logging

from edgora.node.view.member import Member
from edgora.wire.encoding.codec import encode
from edgora.wire.ledger.blocks import Kind, Upgrade
from edgora.wire.versions import WORKING_VERSION, rules_trouble

_log = logging.getLogger("edgora.node")
_APPROVAL = Upgrade(WORKING_VERSION, height=0)


async def pass_to_working_rules(member: Member) -> None:
    """Return once those rules hold. A validator approves them, and asks for the blocks up to their first."""
    follower, address, outbox = member.follower, member.signer.address, member.outbox
    if trouble := rules_trouble(follower.rules_version, follower.height):
        _log.warning("takes no duty yet", extra={"detail": str(trouble)})
    while not follower.has_working_rules:
        height, executor = follower.height, follower.executor  # a state transfer replaces the executor
        if address in executor.members.addresses and not outbox.orders:
            if executor.upgrades.newest_version >= WORKING_VERSION:
                await outbox.post(Kind.NOOP, b"")
            elif executor.upgrades.approvals.get(address) != _APPROVAL:  # it may be of another version, or for later
                await outbox.post(Kind.RECONFIG, encode(_APPROVAL))
        if follower.height == height:
            await follower.wait_for_block()
