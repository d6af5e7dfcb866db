"""Errors on their way from a worker process to its parent."""

import pickle

import pytest

from edgora.wire.chain.settlement import BadPayload
from edgora.wire.errors import EdgoraError, Refused, RuleRefused, TooMany


@pytest.mark.parametrize(
    "error",
    [
        Refused("too few", field="count", fix="take more"),
        TooMany("too often", retry_after_s=7),
        RuleRefused("too short", rule="VOUCHER_SHORT"),
        BadPayload(3, "cut off"),
    ],
    ids=lambda error: type(error).__name__,
)
def test_a_pickled_error_is_the_same(error: EdgoraError) -> None:
    again = pickle.loads(pickle.dumps(error))
    assert type(again) is type(error)
    assert (str(again), again.args, vars(again)) == (str(error), error.args, vars(error))
