"""`edgora.ue.miner.Prepared`, which meant two things."""

from typing import TYPE_CHECKING, Any, Protocol

from edgora.allocator.fleet.mining import Miner

__all__ = ["Prepared"]

if TYPE_CHECKING:
    from abc import ABCMeta as _ProtocolType
else:
    _ProtocolType = type(Protocol)


class _MakesPrivacyMiner(_ProtocolType):
    def __call__(cls, *args: Any, **kwargs: Any) -> Any:  # noqa: N805 - a metaclass
        if cls is not Prepared:
            return super().__call__(*args, **kwargs)
        from edgora.allocator.privacy.mining import PrivacyMiner

        return PrivacyMiner(*args, **kwargs)


class Prepared(Miner, Protocol, metaclass=_MakesPrivacyMiner):
    """The protocol of all miners, as in the second release. `Prepared(instance, policy)` makes a miner, as in the first release."""

    instance: Any
    policy: Any
