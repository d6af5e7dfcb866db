"""The errors in replies that the protocol has no code for."""

from edgora.client.network.steps import Reply
from edgora.wire.errors import EdgoraError, NotANode, NotFound, Unavailable
from edgora.wire.problems import error_from_response, is_from_stranger, or_no_route


class Unreadable(Unavailable):
    """An answer is not the document that was asked for."""


def error_of(reply: Reply, request_line: str) -> EdgoraError:
    error = error_from_response(reply.status, reply.body, request_line)
    if request_line.startswith("HEAD "):  # its reply has no body that could tell more
        return error
    if isinstance(error, NotFound):
        return or_no_route(error)
    return NotANode(error.detail) if is_from_stranger(reply.status, reply.body) else error
