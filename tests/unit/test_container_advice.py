"""What a container advises can be done with Docker alone, and keeps the ledger."""

import pytest

from edgora.foundation.container_advice import adapted
from edgora.foundation.extras import install_command
from edgora.wire.errors import Unavailable
from edgora.wire.problems import problem_from_error


@pytest.mark.parametrize(
    ("fix", "expected"),
    [
        ("`edgora doctor`", "`docker compose exec --workdir /node node2 edgora doctor --node http://node2:8000`"),
        ("`edgora status` tells", "`docker compose exec gateway edgora status` tells"),
        ("run `edgora consortium end`", "run `docker compose exec node2 edgora consortium end --home /node`"),
        (
            "run `edgora runtime install science` and `edgora runtime serve science`",
            "run `docker compose --env-file deploy/science.env up --detach`",
        ),
        (
            "run `edgora runtime install onnx`",
            "the images bring the runtimes: run `docker compose up --detach --force-recreate`",
        ),
        (
            "use `make chat`, or run `edgora model install transcribe`",
            "run `EDGORA_NODE_IMAGE=edgora-chat docker compose --profile chat up --detach`",
        ),
        ("pip install scs", "add scs to `dependencies` in pyproject.toml, and run `docker compose up --detach`"),
        ("give a higher --limit", "give a higher --limit; a service's options are in docker-compose.yml"),
        ("take it out with `edgora wallet exit`", "take it out with `edgora wallet exit`"),
        ("send it with --data-binary @FILE", "send it with --data-binary @FILE"),
    ],
)
def test_only_compose_changes_a_fix_and_only_once(fix: str, expected: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert adapted(fix) == fix
    monkeypatch.setenv("EDGORA_COMPOSE_NODE", "node2")
    assert problem_from_error(Unavailable("no", fix=fix)).fix == adapted(expected) == expected


def test_an_extra_comes_with_an_image_under_the_scenario_in_force(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EDGORA_IMAGE", "node")
    assert install_command("heic").endswith("--target node --build-arg EXTRAS=heic --tag edgora-node .")
    assert install_command("models").endswith("--target native --tag edgora-native .")
    monkeypatch.setenv("EDGORA_COMPOSE_NODE", "node0")
    monkeypatch.setenv("EDGORA_COMPOSE_SCENARIO", "rush")
    assert install_command("heic") == "EDGORA_SCENARIO=rush EDGORA_EXTRAS=heic docker compose up --detach"


def test_a_further_step_keeps_the_ready_models(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EDGORA_COMPOSE_NODE", "node0")
    monkeypatch.setenv("EDGORA_IMAGE", "native")
    step = "EDGORA_NODE_IMAGE=edgora-native EDGORA_EXTRAS=heic docker compose --profile models up --detach"
    assert install_command("heic") == step
