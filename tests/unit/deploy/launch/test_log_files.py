"""What `edgora up` does with the logs of its processes, and with a folder that it cannot write."""

import json

import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.deploy.launch.log_files import LogFiles
from edgora.deploy.launch.supervise import Child, run_until_one_ends


@pytest.mark.asyncio
async def test_the_last_words_of_a_process_are_kept_across_restarts(tmp_path, capfd):
    logs = LogFiles(tmp_path / "logs")
    for module in ("first_missing", "second_missing"):
        assert await run_until_one_ends([logs.logged(Child("node0.api", module, ()))]) == ("node0.api", 1)
    assert logs.last_line("node0.api").endswith("No module named second_missing")
    assert "first_missing" in logs.path("node0.api").read_text()
    assert not capfd.readouterr().err


def test_a_log_stays_small_while_its_process_writes(tmp_path):
    logs = LogFiles(tmp_path)
    with logs.path("board").open("ab", buffering=0) as file:
        for _ in range(5):
            file.write(b"line\n" * 2**21)
            logs.rotate()
        file.write(b"newest\n")
    assert sum(path.stat().st_size for path in tmp_path.iterdir()) < 31 * 2**20
    assert logs.last_line("board") == "newest"


def test_a_folder_that_cannot_be_written_is_named_with_what_moves_it(tmp_path, monkeypatch):
    (tmp_path / "file").touch()  # not even root can write below it
    blocked = str(tmp_path / "file/folder")
    monkeypatch.setenv("EDGORA_HOME", blocked)
    for words, setting in ((["demo", "--keep", blocked], "--keep"), (["wallet", "address"], "EDGORA_HOME")):
        error = json.loads(CliRunner().invoke(app, [*words, "--json"]).stdout)["error"]
        assert (blocked in error["detail"], setting in error["fix"]) == (True, True), error
