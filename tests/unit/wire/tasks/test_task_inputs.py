"""The plaintexts of a task."""

import msgspec
import pytest

from edgora.wire.errors import Refused, WireError
from edgora.wire.tasks.inputs import (
    Extent,
    InputFile,
    OutputFile,
    ProgramInput,
    ProgramOutput,
    RunLog,
    TaskInput,
    unpack_input,
)


@pytest.mark.parametrize("given", [TaskInput(b"a", b"b"), ProgramInput(stdin=Extent(0, 1, 2), env=("A=b",))])
def test_the_two_forms_of_input_are_told_apart(given):
    assert unpack_input(given.pack()) == given


def test_a_log_without_figures_has_the_bytes_that_released_clients_read():
    plain, with_figures = RunLog("exit status 3", 3, b"oops"), RunLog("", 0, b"", peak_memory=65_536, cpu_ms=7)
    assert plain.pack() == msgspec.msgpack.encode(["exit status 3", 3, b"oops"])
    assert [RunLog.unpack(log.pack()) for log in (plain, with_figures)] == [plain, with_figures]


@pytest.mark.parametrize("path", ["../a", "/etc/a", "a/../../b", "a\\b", "a\0", ""])
def test_an_output_cannot_name_a_place_outside_its_folder(path):
    with pytest.raises(WireError, match="not a plain relative path"):
        ProgramOutput.unpack(ProgramOutput(files=(OutputFile(path, b""),)).pack())


@pytest.mark.parametrize(
    ("given", "field", "words"),
    [
        (ProgramInput(argv=("a\0b",)), "args", "without NUL"),
        (ProgramInput(argv=("\udcff",)), "args", "not UTF-8"),
        (ProgramInput(env=("=b",)), "env", "NAME=value"),
        (ProgramInput(stdin=Extent(0, 5, 6)), "files", "standard input lies outside"),
        (ProgramInput(files=(InputFile("a", Extent(1, 0, 0)),)), "files", "'a' lies outside"),
        (ProgramInput(files=(InputFile("a", Extent(0, 0, 1)), InputFile("a/b", None))), "files", "'a' exists twice"),
    ],
)
def test_an_input_that_no_program_can_start_with_is_refused(given, field, words):
    with pytest.raises(Refused, match=words) as refusal:
        given.check([10])
    assert refusal.value.field == field


@pytest.mark.parametrize("status", [0, 300, None])
@pytest.mark.parametrize("files", [(), (OutputFile("a/b", b"c"),)])
def test_a_large_stdout_in_its_frame_is_the_packed_output(status, files):
    whole = ProgramOutput(b"x" * 2**16, status, files)
    head, tail = whole.frame(len(whole.stdout))
    assert head + whole.stdout + tail == whole.pack()
    assert ProgramOutput.unpack(whole.pack()) == whole
