"""The Helm chart: Helm renders it, Kubernetes' schemas accept it, and its parts fit together and to the command line."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import typer
import yaml
from pydantic import ByteSize, TypeAdapter

import edgora
from edgora.cli import app
from edgora.node.host.settings import NodeSettings, read_settings
from edgora.wire.tasks.runtimes import RUNTIMES

pytestmark = pytest.mark.timeout(300)  # the first one downloads Helm

CHART = Path(__file__).parents[2] / "deploy/helm/edgora"
HELM = ("--from", "helm-python-sdk==0.2.2", "--with", "kubernetes-validate==1.37.0", "--with", "pyyaml")
RPC = {"chain": {"rpc": "http://chain:8545"}}


def helm(values: dict[str, Any]) -> subprocess.CompletedProcess[str]:
    script = Path(__file__).with_name("chart_rendered.py")
    uv = (sys.executable, "-m", "uv", "tool", "run", "--quiet", *HELM, "python", str(script), str(CHART))
    return subprocess.run((*uv, json.dumps(values)), capture_output=True, text=True, check=False)


def rendered(**values: Any) -> dict[tuple[str, str], dict[str, Any]]:
    done = helm(RPC | values)
    assert done.returncode == 0, done.stderr[-4000:]
    return {(part["kind"], part["metadata"]["name"]): part for part in json.loads(done.stdout)}


@pytest.fixture(scope="module")
def parts() -> dict[tuple[str, str], dict[str, Any]]:
    return rendered(sellers={"replicas": 3, "secret": "wallet", "settings": {"EDGORA_ADVERT__CORES": 16}})


@pytest.fixture(scope="module")
def trial() -> dict[tuple[str, str], dict[str, Any]]:
    """With every part, in a shared cluster."""
    return rendered(
        chain={},
        trial=True,
        paused=[3],
        science={"enabled": True},
        models=["classify"],
        monitoring={"enabled": True},
        sellers={"autoscaling": {"maxReplicas": 5}, "nodeSelector": {"pool": "spot"}},
        resources={
            "seller": {"requests": {"cpu": "250m", "memory": "1Gi"}, "limits": {"cpu": "500m", "memory": "1Gi"}}
        },
        nodeSelector={"pool": "ours"},
        podLabels={"team": "edge"},
        podSecurityContext={"runAsUser": 1000710000},
    )


def pods(parts: dict[tuple[str, str], dict[str, Any]]) -> dict[str, dict[str, Any]]:
    found = {name: part for (kind, name), part in parts.items() if kind in {"StatefulSet", "Deployment"}}
    return {name: part["spec"]["template"] for name, part in found.items()}


def test_each_node_has_a_set_a_service_and_its_own_keys(parts: dict[tuple[str, str], dict[str, Any]]) -> None:
    for index in range(4):
        name = f"edgora-node{index}"
        pod = pods(parts)[name]
        assert parts["StatefulSet", name]["spec"]["replicas"] == 1
        chosen = parts["Service", name]["spec"]["selector"]
        reached = [other for other, its in pods(parts).items() if chosen.items() <= its["metadata"]["labels"].items()]
        assert reached == [name]
        secrets = [volume["secret"]["secretName"] for volume in pod["spec"]["volumes"] if "secret" in volume]
        assert secrets == [name]
    assert parts["PodDisruptionBudget", "edgora-nodes"]["spec"]["minAvailable"] == 3


def test_sellers_have_names_of_their_own_and_reach_the_links_of_the_nodes(parts):
    sellers, service = (parts[kind, "edgora-seller"]["spec"] for kind in ("StatefulSet", "Service"))
    labels, (seller,) = sellers["template"]["metadata"]["labels"], sellers["template"]["spec"]["containers"]
    assert (sellers["replicas"], service["clusterIP"]) == (3, "None")
    assert service["selector"].items() <= labels.items()
    assert f"--url=http://{{host}}.{sellers['serviceName']}:8000" in seller["args"]
    _, links = parts["NetworkPolicy", "edgora-nodes"]["spec"]["ingress"]
    assert any(source["podSelector"]["matchLabels"].items() <= labels.items() for source in links["from"])
    node = pods(parts)["edgora-node0"]["spec"]["containers"][0]
    assert [each for each in seller["env"] if each not in node["env"]] == [
        {"name": "EDGORA_ADVERT__CORES", "value": "16"}
    ]


def test_the_command_line_takes_what_containers_are_given(parts, trial) -> None:
    seen = set()
    for pod in (*pods(parts).values(), *pods(trial).values()):
        for container in (*pod["spec"]["containers"], *pod["spec"].get("initContainers", ())):
            if container["image"].startswith("edgora-") and "command" not in container:
                context = typer.main.get_command(app).make_context("edgora", list(container["args"]))
                while hasattr(context.command, "resolve_command"):  # a group of verbs
                    words = [*context._protected_args, *context.args]
                    name, command, words = context.command.resolve_command(context, words)
                    context = command.make_context(name, words, parent=context)
                seen.add(context.command_path)
    verbs = "node run", "node join", "allocators", "gateway", "board", "fleet", "runtime serve", "model install"
    assert seen == {f"edgora {verb}" for verb in verbs}


@pytest.mark.parametrize("release", ["parts", "trial"])
def test_no_container_may_do_more_than_it_must(release: str, request: pytest.FixtureRequest) -> None:
    parts = request.getfixturevalue(release)
    for name, pod in pods(parts).items():
        spec = pod["spec"]
        assert spec["automountServiceAccountToken"] is False
        assert spec["securityContext"]["runAsNonRoot"] is True
        for container in [*spec["containers"], *spec.get("initContainers", ())]:
            allowed = container["securityContext"]
            assert allowed["capabilities"] == {"drop": ["ALL"]}, name
            assert (allowed["readOnlyRootFilesystem"], allowed["allowPrivilegeEscalation"]) == (True, False), name
        assert any(
            policy["spec"]["podSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
            for (kind, _), policy in parts.items()
            if kind == "NetworkPolicy"
        ), f"{name} is under no policy"


def test_every_pod_fits_a_shared_cluster(trial) -> None:
    jobs = {name: part["spec"]["template"] for (kind, name), part in trial.items() if kind == "Job"}
    for name, pod in (pods(trial) | jobs | {"test": trial["Pod", "edgora-test"]}).items():
        spec = pod["spec"]
        assert spec["nodeSelector"] == {"pool": "spot" if name == "edgora-seller" else "ours"}, name
        assert (pod["metadata"]["labels"]["team"], spec["securityContext"]["runAsUser"]) == ("edge", 1000710000), name
        for container in (*spec["containers"], *spec.get("initContainers", ())):
            assert set(container["resources"]["requests"]) == {"cpu", "memory"}, name
            assert "memory" in container["resources"]["limits"], name


def test_a_trial_admits_no_stranger_and_native_code_sees_no_key(trial) -> None:
    for (kind, name), part in trial.items():
        if kind == "NetworkPolicy":
            assert all(rule.get("from") for rule in part["spec"].get("ingress", ())), name
    assert "--listen=127.0.0.1:8070" in pods(trial)["edgora-gateway"]["spec"]["containers"][0]["args"]
    node, science = pods(trial)["edgora-node0"]["spec"]["containers"]
    assert science["securityContext"]["runAsUser"] == 1000710001
    of_node, of_science = ({mount["name"] for mount in each["volumeMounts"]} for each in (node, science))
    assert of_science & {*of_node, "keys"} == {"environments"}


def test_only_a_trial_deletes_volumes_and_only_a_voter_is_ready(parts, trial) -> None:
    for release in (parts, trial):
        node = release["StatefulSet", "edgora-node3"]["spec"]
        assert ("persistentVolumeClaimRetentionPolicy" in node) == (release is trial)
        assert node["template"]["spec"]["containers"][0]["readinessProbe"]["httpGet"]["path"] == "/readyz?voting=true"


def test_sellers_sell_their_limit_and_leave_their_number_to_the_autoscaler(trial, monkeypatch) -> None:
    assert settings_of(pods(trial)["edgora-seller"]["spec"]["containers"][0], monkeypatch).advert.cores == 0.5
    target = trial["HorizontalPodAutoscaler", "edgora-seller"]["spec"]["scaleTargetRef"]
    assert "replicas" not in trial[target["kind"], target["name"]]["spec"]


def test_prometheus_gets_composes_rules_and_every_allocators_port(trial) -> None:
    [endpoint] = trial["PodMonitor", "edgora-node"]["spec"]["podMetricsEndpoints"]
    job, groups = endpoint["relabelings"][0]["replacement"], []
    for name in ("rules.yml", "alerts.yml"):
        text = (CHART.parents[1] / "prometheus" / name).read_text()
        groups += yaml.safe_load(text.replace('job="node"', f'job="{job}"'))["groups"]
    assert trial["PrometheusRule", "edgora-rules"]["spec"]["groups"] == groups, "copy them to the chart's folder rules"
    ports = {p["name"]: p["containerPort"] for p in pods(trial)["edgora-allocators"]["spec"]["containers"][0]["ports"]}
    scraped = trial["PodMonitor", "edgora-allocators"]["spec"]["podMetricsEndpoints"]
    assert [ports[each["port"]] for each in scraped] == [8190, 8191, 8192, 8193]


def test_a_member_with_its_own_cluster_runs_its_own_node(tmp_path: Path) -> None:
    scenario = 'seed = 1 # "quoted"\n'
    parts = rendered(
        nodes=[2], genesis={"signatures": "agreed"}, allocators={"scenario": scenario}, trace={"endpoint": "https://c"}
    )
    assert [name for kind, name in parts if kind == "StatefulSet"] == ["edgora-node2"]
    node = pods(parts)["edgora-node2"]["spec"]
    assert not [word for word in node["containers"][0]["args"] if word.startswith("--links=")], "as the members said"
    [genesis] = [volume["projected"]["sources"] for volume in node["volumes"] if "projected" in volume]
    assert [item["path"] for item in genesis[1]["configMap"]["items"]] == [f"agreed/{i}.txt" for i in range(4)]
    assert parts["ConfigMap", "edgora-allocators"]["data"]["scenario.toml"] == scenario
    assert {"name": "EDGORA_TRACE_ENDPOINT", "value": "https://c"} in node["containers"][0]["env"]
    outward = parts["NetworkPolicy", "edgora-allocators"]["spec"]["egress"]
    assert {"ports": [{"port": 443}]} in outward, "the collector's"


def settings_of(node: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> NodeSettings:
    for variable in node["env"]:
        if "value" in variable:
            monkeypatch.setenv(variable["name"], variable["value"])
    return read_settings()


def size(text: str) -> int:
    return TypeAdapter(ByteSize).validate_python(text.replace("m", "Mi") + "B")


def test_what_an_operator_sets_reaches_the_node_and_the_chains_key_only_a_secret(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    level, authority = {"name": "EDGORA_LOG_LEVEL", "value": "DEBUG"}, {"name": "ca", "configMap": {"name": "ca"}}
    parts = rendered(
        chain={"rpc": "https://chain.example/v3/the-key"},
        settings={"EDGORA_CORS_ORIGINS": ["https://a.example"], "EDGORA_LIMITS__DISK_OCTETS": 2**40},
        env=[level],
        envFrom=[{"secretRef": {"name": "more"}}],
        volumes=[authority],
        volumeMounts=[{"name": "ca", "mountPath": "/ca"}],
        ingress={"host": "node{i}.example.org", "tlsSecret": "tls"},
    )
    assert "the-key" not in json.dumps(list(parts.values()))
    pod = pods(parts)["edgora-node1"]["spec"]
    [node] = pod["containers"]
    settings = settings_of(node, monkeypatch)
    assert (settings.cors_origins, settings.limits.disk_octets) == (("https://a.example",), 2**40)
    assert (settings.client_header, settings.log_level) == ("X-Forwarded-For", "DEBUG")
    assert node["envFrom"] == [{"secretRef": {"name": "more"}}]
    assert (pod["volumes"][-1], node["volumeMounts"][-1]["mountPath"]) == (authority, "/ca")
    ingress = parts["Ingress", "edgora-nodes"]
    rule = ingress["spec"]["rules"][1]
    assert (rule["host"], rule["http"]["paths"][0]["backend"]["service"]["name"]) == (
        "node1.example.org",
        "edgora-node1",
    )
    body_size = ingress["metadata"]["annotations"]["nginx.ingress.kubernetes.io/proxy-body-size"]
    assert size(body_size) >= max(runtime.module_bytes for runtime in RUNTIMES.values())


def test_a_nodes_volume_holds_its_quotas_and_its_memory_the_largest_task(
    parts: dict[tuple[str, str], dict[str, Any]], monkeypatch: pytest.MonkeyPatch
) -> None:
    [node] = pods(parts)["edgora-node0"]["spec"]["containers"]
    [claim] = parts["StatefulSet", "edgora-node0"]["spec"]["volumeClaimTemplates"]
    settings = settings_of(node, monkeypatch)
    limits = settings.limits
    assert limits.file_bytes is not None
    quotas = limits.disk_octets * 11 // 10 + limits.file_bytes + limits.traffic_octets * 5 // 8 + limits.history_bytes
    assert quotas < size(claim["spec"]["resources"]["requests"]["storage"]) * 0.95, "a file system keeps some"
    for_runs = size(node["resources"]["limits"]["memory"]) * 3 // 4 - 256 * 2**20
    assert for_runs > max(runtime.memory_pages for runtime in RUNTIMES.values()) * 2**16


def test_the_dashboard_is_the_one_for_grafana(parts: dict[tuple[str, str], dict[str, Any]]) -> None:
    held = parts["ConfigMap", "edgora-dashboard"]["data"]["edgora.json"]
    assert json.loads(held) == json.loads((CHART.parents[1] / "grafana/dashboards/edgora.json").read_text())


@pytest.mark.parametrize(
    ("values", "says"),
    [
        ({}, "--set chain.rpc=URL"),
        (RPC | {"nodes": ["x"]}, "nodes"),
        (
            RPC | {"trial": True, "genesis": {"configMap": "ours"}, "ingress": {"host": "node{i}.example.org"}},
            "Leave out chain.rpc, genesis.configMap, ingress.host",
        ),
        (RPC | {"gateway": {"enabled": True, "secret": "wallet"}}, "gateway.tokenSecret is empty"),
        (RPC | {"image": "x"}, "image"),
        ({"chain": {"rpc": "ws://x"}}, "chain.rpc must begin with http"),
        (RPC | {"ingress": {"host": "one.example.org"}}, "put {i}"),
        (RPC | {"settings": {"EDGORA_CHAIN_RPC": "http://x"}}, "settings.EDGORA_CHAIN_RPC"),
    ],
)
def test_bad_values_are_refused_by_name(values: dict[str, Any], says: str) -> None:
    done = helm(values)
    assert done.returncode != 0
    assert says in done.stderr


def test_the_chart_is_of_this_release() -> None:
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == edgora.__version__


def test_allocators_without_a_token_admit_no_stranger(parts) -> None:
    assert all(rule["from"] for rule in parts["NetworkPolicy", "edgora-allocators"]["spec"]["ingress"])
