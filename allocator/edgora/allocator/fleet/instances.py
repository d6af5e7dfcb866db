"""The form in which a live decision carries its instance: MessagePack in base64."""

import base64
from typing import Any

import msgspec

from edgora.allocator import papers
from edgora.wire import rest
from edgora.wire.encoding.codec import decoder
from edgora.wire.errors import Refused


def instance_text(instance: object) -> str:
    return base64.b64encode(msgspec.msgpack.encode(instance, enc_hook=float)).decode()  # for numpy's floats


def pack_instance(paper: str, instance: object) -> rest.DecisionInstance | None:
    """Return None if the instance is too large, or the paper has no solvers to try on it."""
    solvers = list(papers.paper(paper).live_solvers)
    data = instance_text(instance)
    return (
        rest.DecisionInstance(data=data, solvers=solvers) if solvers and len(data) <= rest.MAX_INSTANCE_CHARS else None
    )


def unpack_instance(decision: rest.Decision, kind: Any) -> Any:
    """Return the decision's instance as a `kind`. Raises Refused."""
    fix = f"take the decision from a node's /v1/papers/{decision.paper}/decisions?instance=true"
    if decision.instance is None:
        raise Refused("the decision has no instance", field="decision.instance", fix=fix)
    try:
        return decoder(kind).decode(base64.b64decode(decision.instance.data, validate=True))
    except (msgspec.DecodeError, RecursionError, TypeError, ValueError, OverflowError) as error:
        raise Refused(
            f"this is no instance of a {decision.kind}: {error}", field="decision.instance", fix=fix
        ) from None
