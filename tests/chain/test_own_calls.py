"""`edgora gas --calls`: a user's calls are measured like the table's, and a wrong one is refused by name."""

import pytest

from edgora.contracts import gas_table
from edgora.gas.call_file import read_calls
from edgora.gas.own_calls import measure_calls
from edgora.wire.errors import Refused

EXIT = """
[[call]]
function = "depositFor"
arguments = ["user"]
value = "10 ether"
[[call]]
function = "requestExit()"
[[call]]
function = "finishExit"
arguments = ["user"]
"""


@pytest.fixture
def read(tmp_path):
    def read(text):
        (tmp_path / "calls.toml").write_text(text, "utf-8-sig", newline="\r\n")
        return read_calls(tmp_path / "calls.toml")

    return read


@pytest.mark.slow
def test_calls_build_on_each_other_and_cost_what_the_table_says(read):
    causes = {}
    measured = measure_calls(read(EXIT + "wait_s = 7200"), profile=causes)
    expected = [gas_table()[row] for row in ("deposit_first", "request_exit", "finish_exit")]
    assert list(measured.values()) == pytest.approx(expected, abs=12)  # a zero byte in an address is cheaper
    assert {name: sum(parts.values()) for name, parts in causes.items()} == measured
    with pytest.raises(Refused, match=r"finishExit fails: .*TooEarly"):
        measure_calls(read(EXIT))


@pytest.mark.slow
def test_a_region_has_its_own_functions_and_a_server_its_owner(read):
    calls = '{function = "movingTo", arguments = ["user"]}, {function = "unbond", arguments = [2], sender = "server2"}'
    measured = measure_calls(read(f"region = true\ncall = [{calls}]"))
    assert 21_000 < measured["movingTo"] < measured["unbond"]


def test_rows_without_a_name_are_numbered(read):
    calls = ['"head"', '"head"', '"head", name = "head #2"', '"withdraw", arguments = [0, "user"]']
    rows = read("call = [" + ", ".join(f"{{function = {call}}}" for call in calls) + "]").rows
    assert list(rows) == ["head", "head #3", "head #2", "withdraw #2"]


@pytest.mark.parametrize(
    ("call", "field", "told"),
    [
        ('"unbound"', "call[0].function", "did you mean unbond?"),
        ('"movingTo"', "call[0].function", "region = true"),
        ('"unbond", args = [0]', "--calls", "`args`"),
        ('"unbond"', "call[0].arguments", "[uint16]"),
        ('"unbond", arguments = [65536]', "call[0].arguments[0]", "65536 is no uint16"),
        ('"unbond", arguments = [true]', "call[0].arguments[0]", "whole number"),
        ('"setMeta", arguments = ["0x1", "0x12"]', "call[0].arguments[1]", "is no bytes32"),
        ('"finishExit", arguments = [0x12]', "call[0].arguments[0]", "in quotes"),
        (f'"settle", arguments = [1, "0x{"00" * 32}", "0x", []]', "call[0].arguments[3]", "is not a list of"),
        ('"requestExit", value = "1 wei"', "call[0].value", "not payable"),
        ('"requestExit", sender = "me"', "call[0].sender", "server3"),
        ('"head", name = "withdraw"', "call[0].name", "has a row 'withdraw'"),
        ('"head", name = "a"}, {function = "head", name = "a"', "call[1].name", "has a row 'a'"),
    ],
)
def test_a_wrong_call_is_refused(read, call, field, told):
    with pytest.raises(Refused) as refused:
        read(f"call = [{{function = {call}}}]")
    assert refused.value.field == field
    assert told in f"{refused.value.detail} {refused.value.fix}"
