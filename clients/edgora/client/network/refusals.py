"""The errors in replies that the protocol has no code for."""

from edgora.client.network.steps import Reply
from edgora.wire.errors import EdgoraError, NotFound, Refused, Unavailable
from edgora.wire.problems import error_from_response, is_from_stranger

__all__ = ["NoRoute", "NotANode", "Unreadable", "error_of"]


class NoRoute(NotFound):
    """The path itself is unknown, as a newer one is to an old node."""


class NotANode(Refused):
    """Something other than a node has refused the request."""


class Unreadable(Unavailable):
    """An answer is not the document that was asked for."""


def error_of(reply: Reply, request_line: str) -> EdgoraError:
    error = error_from_response(reply.status, reply.body, request_line)
    if request_line.startswith("HEAD "):  # its reply has no body that could tell more
        return error
    if isinstance(error, NotFound):  # released nodes tell a missing resource from a missing route only by naming it
        return error if error.field else NoRoute(error.detail, fix=error.fix)
    return NotANode(error.detail) if is_from_stranger(reply.status, reply.body) else error
