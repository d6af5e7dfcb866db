"""The profile `obs`: rules that promtool accepts and tests, and a Prometheus that is hardened like the rest."""

from pathlib import Path

import pytest

from e2e.stack import CONTAINER_TIMEOUT, ROOT, Stack, run_container
from support.platforms import web
from support.platforms.waiting import eventually
from support.plugins.sizes import sized

pytestmark = [pytest.mark.docker, CONTAINER_TIMEOUT]

FOLDER = ROOT / "deploy" / "prometheus"
IMAGE = "prom/prometheus:v2.53.3"
ALERTS = {
    "EdgoraAlarm",
    "EdgoraChainTrouble",
    "EdgoraChainUnseen",
    "EdgoraConsensusHalfAway",
    "EdgoraDiskNearlyFull",
    "EdgoraEngineTrouble",
    "EdgoraLostLog",
    "EdgoraNoQuorum",
    "EdgoraNoSpareValidator",
    "EdgoraNodeDown",
    "EdgoraSettlementBehind",
    "EdgoraShortOfGas",
    "EdgoraNotSelling",
    "EdgoraNotPaid",
    "EdgoraStalled",
    "EdgoraStuckRound",
}


def promtool(*arguments: str, folder: Path = FOLDER, check: bool = True) -> str:
    return run_container(
        IMAGE,
        *arguments,
        statuses=(0,) if check else (0, 1),
        entrypoint="promtool",
        read_only=True,
        tmpfs={"/tmp": ""},
        volumes=[f"{folder}:/rules:ro"],
        working_dir="/rules",
    )


def test_rules_do_what_their_tests_say(engine: None) -> None:
    assert "SUCCESS" in promtool("test", "rules", "tests.yml")
    assert f"{len(ALERTS)} rules found" in promtool("check", "rules", "alerts.yml")


@pytest.mark.parametrize(
    ("was", "becomes"),
    [("min(edgora_round_age_seconds)", "max(edgora_round_age_seconds)"), ("ratio < 0.1", "ratio < 0.2")][: sized(1, 2)],
)
def test_their_tests_notice_a_wrong_rule(engine: None, tmp_path: Path, was: str, becomes: str) -> None:
    for name in ("rules.yml", "tests.yml", "alerts.yml"):
        text = (FOLDER / name).read_text()
        if name == "alerts.yml":
            assert was in text
            text = text.replace(was, becomes)
        (tmp_path / name).write_text(text)
    tmp_path.chmod(0o755)
    assert "FAILED" in promtool("test", "rules", "tests.yml", folder=tmp_path, check=False)


async def test_it_watches_the_platform(stack: Stack) -> None:
    """Every node and allocator is scraped, every rule is loaded, what they record is there, and nothing fires."""
    await stack.all_well()
    async with web.async_client(base_url=f"http://127.0.0.1:{stack.prometheus_port}/api/v1") as http:

        async def value(query: str) -> list[float]:
            found = (await http.get("/query", params={"query": query})).json()["data"]["result"]
            return [float(item["value"][1]) for item in found]

        async def all_up() -> bool:
            return await value("up") == [1.0] * 8

        async def recorded() -> bool:
            return await value("edgora:nodes_up:count") == [4.0] and await value("edgora:quorum:votes") == [3.0]

        await eventually(all_up)
        await eventually(recorded)
        (height,) = await value("edgora:committed_height:max")
        assert height >= 1
        assert all(0 < ratio < 1 for ratio in await value("edgora:disk_free:ratio"))
        groups = (await http.get("/rules")).json()["data"]["groups"]
        rules = [rule for group in groups for rule in group["rules"]]
        assert {rule["name"] for rule in rules if rule["type"] == "alerting"} == ALERTS
        assert all(rule["health"] != "err" for rule in rules)

        async def calm() -> bool:
            """After a restart it has to see all nodes again. How full the disk is, is this machine's affair."""
            return await value('ALERTS{alertstate="firing", alertname!="EdgoraDiskNearlyFull"}') == []

        await eventually(calm)


def test_its_configuration_cannot_be_written(stack: Stack) -> None:
    mounts = {mount["Destination"]: mount["RW"] for mount in stack.containers()["prometheus"]["Mounts"]}
    assert mounts == {"/etc/prometheus": False, "/prometheus": True}
