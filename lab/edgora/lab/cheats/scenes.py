"""Who is faulty, who has which role, and what the user asks for.

Servers 0 to 3 are validators, and 4 and 5 are strangers. The faulty ones act together.
"""

from collections.abc import Mapping
from typing import NamedTuple

VALIDATORS, SERVERS = 4, 6
FAULTY = frozenset((1, 4, 5))
"""As many validators as four tolerate, and both strangers."""
GRACE_S = 160
"""The usual half hour would be nine tenths of a search's time. This is still longer than the first two draws."""

SIZES = ((8, 4), (1, 3), (2, 2), (4, 4), (2, 2), (1, 3))
"""The cores and the GiB of each server in a shared scene. In the others, all have two cores and 4 GiB."""


class Scene(NamedTuple):
    source: int
    executor: int
    """It has the lowest ask. The rules may still give the task to another."""
    verify: bool
    channel: bool = False
    """Whether the user calls its program in a channel."""
    is_native: bool = False
    """Whether the program runs in an environment. All servers list it, and no stranger gets it."""
    is_shared: bool = False
    """Whether the servers differ in size, other users are there, and a user without a channel has two tasks."""
    for_members: bool = False
    """Whether the user sets `servers="members"`."""
    named: int | None = None
    """A stranger that the user lists first, although its limit rules that out as the source."""
    is_ahead: bool = False
    """Whether the task is a short call, servers are distant and the ledger is slow, so that a source works ahead.

    A source that is not the executor asks more than the user offers.
    """

    @property
    def excludes_strangers(self) -> bool:
        return self.verify or self.for_members

    @property
    def tasks(self) -> int:
        """How often the user runs its program, or opens a channel for it."""
        return 2 if self.is_shared and not self.channel else 1


_ROLES = {
    "validator": (1, 1),
    "validator-executes": (0, 1),
    "validator-forwards": (1, 2),
    "stranger": (4, 4),
    "stranger-executes": (0, 4),
    "stranger-forwards": (4, 2),
    "honest": (2, 2),
    "honest-apart": (0, 2),
}
"""Source and executor, named for the faulty one among them."""


def _within_limit(scene: Scene) -> Scene:
    """Replace a source that the user's limit rules out with validator 0, which the client then picks."""
    is_ruled_out = scene.excludes_strangers and scene.source >= VALIDATORS
    return scene._replace(source=0, named=scene.source) if is_ruled_out else scene


SCENES: Mapping[str, Scene] = (
    {
        prefix + name + suffix: _within_limit(Scene(source, executor, verify, is_native=bool(prefix)))
        for prefix in ("", "native-")
        for suffix, verify in (("", False), ("-verified", True))
        for name, (source, executor) in _ROLES.items()
        if not prefix or name in {"validator", "validator-executes", "stranger-executes", "honest"}
    }
    | {
        f"{name}-channel": Scene(*_ROLES[name], verify=False, channel=True)
        for name in ("validator", "stranger", "honest")
    }
    | {
        "honest-shared": Scene(*_ROLES["honest"], verify=False, is_shared=True),
        "honest-verified-shared": Scene(*_ROLES["honest"], verify=True, is_shared=True),
        "honest-channel-shared": Scene(*_ROLES["honest"], verify=False, channel=True, is_shared=True),
        "stranger-shared": Scene(*_ROLES["stranger"], verify=False, is_shared=True),
        "stranger-members": _within_limit(Scene(*_ROLES["stranger"], verify=False, for_members=True)),
        "stranger-channel-members": _within_limit(
            Scene(*_ROLES["stranger"], verify=False, channel=True, for_members=True)
        ),
    }
    | {
        f"{name}-ahead{suffix}": Scene(*_ROLES[name], verify, is_ahead=True)
        for suffix, verify in (("", False), ("-verified", True))
        for name in ("validator", "validator-forwards", "honest")
    }
)
