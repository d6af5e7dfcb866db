"""The short form of `make evaluation` (docs/evaluation.md), on a Compose project of its own."""

import csv

import pytest

from e2e.stack import ROOT, docker_client, run

pytestmark = [pytest.mark.docker, pytest.mark.timeout(2_400)]


def rows(file):
    return list(csv.DictReader(file.read_text().splitlines()))


@pytest.mark.needs("minutes for a second stack")
def test_one_command_makes_all_figures_and_removes_its_platform(engine, tmp_path):
    said = run("sh", "-c", f'PATH="{ROOT}/.venv/bin:$PATH" sh "{ROOT}/deploy/evaluation.sh" "{tmp_path}" short').stdout
    assert b"deploy/faults.env" in said
    for figure in ("saturation/results", "saturation/stages", "saturation/nodes", "faults/seconds", "gas/gas"):
        assert (tmp_path / f"{figure}.png").read_bytes().startswith(b"\x89PNG")
    for node in rows(tmp_path / "saturation/nodes.csv"):
        assert node["cpu_s"] == "" or min(float(node[name]) for name in ("cpu_s", "memory_bytes", "sent_bytes")) > 0
    marked = {fault for row in rows(tmp_path / "faults/seconds.csv") for fault in row["faults"].split("; ")}
    assert marked - {""} == {"kill node 0", "false_result node 3"}
    project = next(word for word in said.decode().split() if word.startswith("edgora-evaluation-")).rstrip(".")
    own = {"label": f"com.docker.compose.project={project}"}
    assert docker_client().containers.list(all=True, filters=own) == docker_client().volumes.list(filters=own) == []
