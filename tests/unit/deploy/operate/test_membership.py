"""What a validator approves when members join and leave: everybody comes to the same set, or hears what is wrong."""

from collections.abc import Sequence

import pytest
from msgspec.structs import replace

from edgora.crypto.sign import SigningKey
from edgora.deploy.operate.membership import ValidatorStatus, fetch_validators, next_validators
from edgora.wire import rest
from edgora.wire.consortium.member_document import MemberDocument
from edgora.wire.errors import Refused, Unavailable


def document(server: int) -> MemberDocument:
    key, url = SigningKey.derived(f"server {server}"), f"http://s{server}:8100"
    return MemberDocument(key.address, b"link %d" % server, b"sealing", f"s{server}:7000", url, url)


def signer(server: int) -> str:
    return "0x" + document(server).signer.hex()


def present(count: int) -> ValidatorStatus:
    """The founders, in epoch 2."""
    members = [
        rest.Validator(server=i, address=signer(i), link_key="0x" + document(i).link_key.hex(), endpoint="")
        for i in range(count)
    ]
    return ValidatorStatus(2, 3, can_change=True, validators=members, upcoming=None, proposed=[])


REGISTERED = {signer(server): server for server in range(12)}


def servers(found: ValidatorStatus, joining: Sequence[int], leaving: Sequence[int]) -> list[int]:
    wanted = next_validators(found, REGISTERED, [document(server) for server in joining], leaving)
    assert wanted.epoch == found.epoch + 1
    return [member.server for member in wanted.members]


def test_who_joins_takes_the_place_of_who_leaves_in_whatever_order_they_are_named() -> None:
    assert servers(present(4), [9], []) == [0, 1, 2, 3, 9]
    assert servers(present(4), [9], [1]) == [0, 9, 2, 3]
    assert servers(present(5), [], [0]) == [1, 2, 3, 4]
    assert servers(present(7), [9, 8], [5, 2]) == servers(present(7), [8, 9], [2, 5]) == [0, 1, 8, 3, 4, 9, 6]


def test_a_bad_url_is_told_as_a_node_that_cannot_be_asked() -> None:
    with pytest.raises(Unavailable, match="Invalid port"):
        fetch_validators("http://127.0.0.1:1:2")


NEXT = rest.NextValidators(epoch=3, validators=[], first_height=128, approved_by=[])


@pytest.mark.parametrize(
    ("found", "joining", "leaving", "field", "says"),
    [
        (present(4), [8, 9], [], "join", "2 validators would join at a time; of 4 at most 1 may"),
        (present(7), [8, 9, 10], [0, 1, 2], "join", "of 7 at most 2 may"),
        (present(7), [], [0, 1, 2], "leave", "3 validators would leave"),
        (present(4), [], [3], "leave", "3 validators would be left"),
        (present(4), [9], [7], "server", "server 7 is not a validator"),
        (present(4), [2], [], "member", "is a validator already"),
        (present(4), [12], [], "member", "is not registered"),
        (replace(present(4), upcoming=NEXT), [9], [], "epoch", "epoch 3 are decided already"),
    ],
)
def test_a_set_that_cannot_be_the_next_one_is_refused_with_a_fix(
    found: ValidatorStatus, joining: list[int], leaving: list[int], field: str, says: str
) -> None:
    with pytest.raises(Refused) as refused:
        servers(found, joining, leaving)
    assert says in refused.value.detail
    assert (refused.value.field, bool(refused.value.fix)) == (field, True)
