"""Have a local platform install a runtime that none of its servers has yet, and wait for it."""

from edgora.client.account.session import Listing, Session, get_listing
from edgora.client.network.nodes import ask, decode_reply
from edgora.client.network.steps import Flow, Pause, Tell, TimeOnline
from edgora.wire import rest
from edgora.wire.errors import NoRuntime, Refused
from edgora.wire.tasks.runtimes import kind_of

__all__ = ["with_runtime"]

_POLL_MS = 1_000
_PATIENCE_MS = 20 * 60_000
"""Ten times what two slow cores need. A node could otherwise keep its user waiting for ever."""


def with_runtime(session: Session, platform: Listing, runtime: str, deadline_ms: int | None) -> Flow[Listing]:
    """Return a listing in which servers have the runtime. Raises NoRuntime. Nothing is paid meanwhile."""
    if not kind_of(runtime).is_installed or platform.offers(runtime):
        return platform
    end_ms, told = (yield TimeOnline()) + min(deadline_ms or _PATIENCE_MS, _PATIENCE_MS), ""
    while not (platform.offers(runtime) and any(one.name == runtime and one.engine for one in platform.info.runtimes)):
        try:
            state = decode_reply((yield from ask(session, "POST", f"/v1/dev/runtimes/{runtime}")), rest.Installation)
        except Refused:
            fix = f"ask their operators to run `edgora runtime install {runtime}`"
            raise NoRuntime(f"no server has the runtime {runtime}", field="runtime", fix=fix) from None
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
