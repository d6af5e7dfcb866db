"""A validator approves new rules only once every node that answers knows them."""

from contextlib import nullcontext
from unittest import mock

import pytest

from edgora.deploy.operate import upgrade
from edgora.wire.errors import Refused
from edgora.wire.versions import NEWEST_VERSION


@pytest.mark.parametrize(
    ("release", "knows", "is_approved"),
    [("this", NEWEST_VERSION, True), ("", 0, True), ("earlier", NEWEST_VERSION - 1, False)],
)
def test_a_node_of_an_earlier_release_holds_the_approval_up(tmp_path, release, knows, is_approved):
    other = upgrade.NodeRules(2, "", release, knows, None)
    status = upgrade.RulesStatus(NEWEST_VERSION - 1, None, NEWEST_VERSION, "", 3, [other])
    with (
        mock.patch.multiple(upgrade, read_endpoint=mock.DEFAULT, fetch_rules_status=lambda _: status),
        mock.patch.object(upgrade, "submit_approval") as submit,
        nullcontext() if is_approved else pytest.raises(Refused, match="node 2 runs a release that does not know"),
    ):
        upgrade.approve(tmp_path)
    assert submit.called == is_approved
