"""Have a local platform install a runtime that none of its servers has yet, and wait for it."""

from collections.abc import Callable

from edgora.client.account.session import Listing, Session, get_listing
from edgora.client.network.nodes import ask, decode_reply
from edgora.client.network.steps import Flow, Pause, Tell, TimeOnline
from edgora.client.programs.environments import Wanted, choose_class
from edgora.wire import rest
from edgora.wire.errors import NoLiveRuntime, NoRuntime, Refused
from edgora.wire.tasks.environments import SCIENCE, approved_environments
from edgora.wire.tasks.runtimes import kind_of

_POLL_MS = 1_000
_PATIENCE_MS = 20 * 60_000
"""Ten times what two slow cores need. A node could otherwise keep its user waiting for ever."""


def with_runtime(session: Session, platform: Listing, runtime: str, deadline_ms: int | None) -> Flow[Listing]:
    """Return a listing in which servers have the runtime. Raises NoRuntime. Nothing is paid meanwhile."""

    def is_offered(listing: Listing) -> bool:
        return listing.offers(runtime) and any(one.name == runtime and one.engine for one in listing.info.runtimes)

    if not kind_of(runtime).is_installed:
        return platform
    platform = yield from _await_installation(session, platform, runtime, deadline_ms, is_offered)
    if not platform.offers(runtime):
        fix = f"ask their operators to run `edgora runtime install {runtime}`"
        raise NoRuntime(f"no server has the runtime {runtime}", field="runtime", fix=fix)
    return platform


def with_environment(
    session: Session, platform: Listing, wanted: Wanted, deadline_ms: int | None, *, verify: bool
) -> Flow[Listing]:
    """Wait for `science` if a program needs an environment, and a local platform still installs it. Raises NoRuntime."""

    def is_decided(listing: Listing) -> bool:
        try:
            choose_class(session, listing, wanted, verify=verify)
        except NoLiveRuntime:
            return False
        except Refused:  # at the very start, no approval counts yet
            return _approved(listing)
        return True

    if not session.known()[0].genesis.is_development:
        return platform
    if wanted.is_optional and not _approved(platform):  # a platform that offers none is not asked at each call
        return platform
    try:
        return (yield from _await_installation(session, platform, SCIENCE, deadline_ms, is_decided))
    except NoRuntime:
        if not wanted.is_optional:
            raise
        return platform


def _approved(listing: Listing) -> bool:
    return bool(approved_environments({one.name: one.engine for one in listing.info.runtimes if one.engine}))


def _await_installation(
    session: Session, platform: Listing, runtime: str, deadline_ms: int | None, is_done: Callable[[Listing], bool]
) -> Flow[Listing]:
    """Return a listing once `is_done`, or once the node does not install that runtime. Raises NoRuntime."""
    end_ms = (yield TimeOnline()) + min(deadline_ms or _PATIENCE_MS, _PATIENCE_MS)
    told = ""
    while not is_done(platform):
        try:
            state = decode_reply((yield from ask(session, "POST", f"/v1/dev/runtimes/{runtime}")), rest.Installation)
        except Refused:
            break
        if state.failure:
            detail = f"the runtime {runtime} cannot be installed: {state.failure}"
            raise NoRuntime(detail, field="runtime", fix=state.fix)
        if (yield TimeOnline()) >= end_ms:
            detail = f"the runtime {runtime} is still being installed: {state.step}"
            raise NoRuntime(detail, field="runtime", fix="ask again in a minute")
        if state.step != told:
            told = state.step
            yield Tell("installing", f"the platform installs the runtime {runtime}, once, in a minute or two: {told}")
        yield Pause(_POLL_MS)
        platform = yield from get_listing(session)
    return platform
