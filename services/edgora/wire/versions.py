"""Versions of the rules by which replicas execute a block.

A consortium starts with the version in its genesis document. It switches to a newer version at a height that a quorum
of its validators approved. Blocks below that height keep their results. So every change to execution results needs a
new version here, and the code checks `BlockContext.version` to see which one applies.
"""

from collections.abc import Mapping

from edgora.wire.errors import Refused

__all__ = ["NEWEST_VERSION", "VERSIONS", "check_version"]

VERSIONS: Mapping[int, str] = {
    1: "The rules of the first release.",
    2: "A round of allocation closes in the block that opens it if no plan can be worth a thousandth more than the "
    "built-in one. "
    "Ended tasks leave the state a minute after their deadline; nodes keep them in their archives. "
    "Auditors compare what was sealed to the user, too, and prove that they ran the task. "
    "A second draw of auditors waits a minute for an executor that was away, not as long as the longest audit. "
    "A fine follows what the lie could gain; where stakes are small, more is audited. "
    "A user can dispute a result before it is paid. "
    "Evidence against a validator is executed, and it gets no more work. "
    "Tasks of a server that went away go to others as soon as enough validators miss it. "
    "A source that does not forward an input gets neither the task nor its fee. "
    "Validators can be replaced by others, and servers' numbers may pass 63. "
    "A consortium can have work rounds: proof of work finds who may publish a batch first.",
    3: "A longer offer names a runtime, files and processor time, and allows minutes and gigabytes. "
    "Prices and asks have three decimals. "
    "Adverts list cores, memory, limits and runtimes; an engine counts while enough validators have it. "
    "Memory is allocated, and long tasks leave room for short ones. "
    "A run that is slow for its fuel is paid by its time if auditors find the same. "
    "A running task can be cancelled, and a user can have a result verified. "
    "Validators measure gas on the chain: fees and the size of batches follow it, and one too large is withdrawn. "
    "A quorum can raise the credit of servers as far as their stakes cover.",
}
"""What each version changed."""

NEWEST_VERSION = max(VERSIONS)


def check_version(version: int, height: int = 0) -> None:
    """Raise Refused if this release does not support `version`, which applies from `height` on."""
    if version not in VERSIONS:
        raise Refused(
            f"from block {height} on, this consortium follows version {version} of the rules; this release knows "
            f"versions 1 to {NEWEST_VERSION}",
            field="version",
            fix=f"install the newest release of Edgora; version {version} must be one that it knows",
        )
