"""The bytes of tensors, which other languages write too."""

import pytest

from edgora.wire.errors import Refused
from edgora.wire.tasks.models import STRING, Tensor, pack_tensors, unpack_tensors


def test_the_bytes_are_the_documented_ones():
    packed, tensor = bytes.fromhex("91 94 a178 02 920102 c4020708"), Tensor("x", 2, (1, 2), b"\7\x08")
    assert (pack_tensors([tensor]), unpack_tensors(packed)) == (packed, (tensor,))


@pytest.mark.parametrize(
    ("tensors", "cause"),
    [
        ([Tensor("x", 1, (2,), bytes(7))], "not float32 of shape"),
        ([Tensor("x", 16, (1,), bytes(2))], "element type 16"),
        ([Tensor("x\0y", 2, (), b"1")], "not the name"),
        ([Tensor("x", STRING, (1,), b"a\0b")], "not str"),
        ([Tensor("x", 2, (), b"1")] * 2, "same name"),
    ],
)
def test_tensors_that_contradict_themselves_are_refused(tensors, cause):
    with pytest.raises(Refused, match=cause):
        unpack_tensors(pack_tensors(tensors))
