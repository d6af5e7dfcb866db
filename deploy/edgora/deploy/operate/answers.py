"""Reads what a node answers to an operator's command."""

import httpx2
import msgspec

from edgora.foundation.decoding import prepared
from edgora.wire.errors import Refused
from edgora.wire.problems import error_from_response, is_from_stranger
from edgora.wire.urls import NOT_A_NODE_FIX


def decode_answer[R](response: httpx2.Response, url: str, response_type: type[R]) -> R:
    """Return the JSON of a node's response as `response_type`, or raise the error that it holds."""
    not_a_node = Refused(f"{url} does not answer like a node", field="node", fix=NOT_A_NODE_FIX)
    if response.status_code >= 300:
        if is_from_stranger(response.status_code, response.content):
            raise not_a_node
        raise error_from_response(response.status_code, response.content, url)
    try:
        return msgspec.json.decode(response.content, type=prepared(response_type))
    except msgspec.DecodeError, UnicodeDecodeError:
        raise not_a_node from None
