"""The two limits that say how far servers are trusted: `verify` and `servers`. Unset, each has its safe value."""

from edgora.wire.errors import Refused

UNCHECKED_FIX = "give verify=False to accept one server's word"


def checked_verify(verify: object) -> bool | None:
    """Return a value of the limit `verify`. Raises Refused if it is none."""
    if verify is None or isinstance(verify, bool):
        return verify
    raise Refused(f"verify is {verify!r:.60}", field="verify", fix="give True or False")


class Trusting:
    """What follows from the two limits, for any work that has them."""

    __slots__ = ()
    verify: bool | None
    servers: str | None

    @property
    def is_verified(self) -> bool:
        """Whether f + 1 servers must compute the same."""
        return self.verify is not False

    @property
    def is_for_members(self) -> bool:
        """Whether only validators and admitted servers may read the work. Strangers cannot check each other."""
        return self.is_verified or self.servers != "any"

    @property
    def names_members(self) -> bool:
        """Whether its offers have the flag MEMBERS. VERIFY alone does as much, and older contracts refuse the flag."""
        return self.servers == "members" if self.is_verified else self.is_for_members
