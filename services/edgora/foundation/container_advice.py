"""Advice as it holds in one of our containers.

Nothing can be installed into a container, and its host may have no `edgora`. So a fix is written once, for a plain machine,
and `adapted` turns it into Docker's commands where it leaves the process. An image names its stage of the Dockerfile in
EDGORA_IMAGE. docker-compose.yml names the node in which an operator's commands run in EDGORA_COMPOSE_NODE.
"""

import os
import re
from typing import Final

_PROFILES: Final = {
    "models": ("native", "models"),
    "native": ("native", "models"),
    "audio": ("chat", "chat"),
    "chat": ("chat", "chat"),
}
"""The extras that have an image of their own: its stage, and the profile of Compose that builds it and gets its models."""
_ACTS_FOR_A_NODE: Final = re.compile(r"`(edgora (?:consortium|server|keys move)\b[^`]*)`")
_OPTION_OF_A_SERVICE: Final = re.compile(r"--(allocator|folder|limit|listen|name|offer|origin|redis|rpc)(?![\w-])")
_WHERE_OPTIONS_ARE: Final = "a service's options are in docker-compose.yml"


def step_for_extra(extra: str) -> str | None:
    """Return the command that gives this container an extra and keeps its data. None outside our containers."""
    stage, profile = _PROFILES.get(extra, (None, None))
    if os.environ.get("EDGORA_COMPOSE_NODE"):
        if stage is None:
            return _up(f"EDGORA_EXTRAS={extra} ")
        return _up(f"EDGORA_NODE_IMAGE=edgora-{stage} ", f"--profile {profile} ")
    if own := os.environ.get("EDGORA_IMAGE"):
        options = f"--target {stage}" if stage else f"--target {own} --build-arg EXTRAS={extra}"
        return f"docker build --file deploy/images/Dockerfile {options} --tag edgora-{stage or own} ."
    return None


def adapted(fix: str) -> str:
    """Return a fix in the commands of Compose, if that runs this process. Adapting it again changes nothing."""
    if not (node := os.environ.get("EDGORA_COMPOSE_NODE")):
        return fix
    if step := _step_instead(fix):
        return step
    fix = fix.replace("`edgora status`", "`docker compose exec gateway edgora status`")  # that knows all nodes' URLs
    doctor = f"`docker compose exec --workdir /node {node} edgora doctor --node http://{node}:8000`"
    fix = fix.replace("`edgora doctor`", doctor)
    fix = _ACTS_FOR_A_NODE.sub(lambda found: f"`docker compose exec {node} {found[1]} --home /node`", fix)
    if _OPTION_OF_A_SERVICE.search(fix) and "docker" not in fix:
        return f"{fix}; {_WHERE_OPTIONS_ARE}"
    return fix


def _step_instead(fix: str) -> str | None:
    """Return what replaces a fix that would write to the container's root, or to the checkout."""
    if re.search(r"`edgora runtime (install|serve) science`", fix):
        return f"run `{_up(options='--env-file deploy/science.env ')}`"
    if re.search(r"`edgora runtime install( python| onnx)?`", fix):
        return f"the images bring the runtimes: run `{_up()} --force-recreate`"
    if re.search(r"`edgora model install (chat|transcribe)`", fix):
        return f"run `{step_for_extra('chat')}`"
    if package := re.match(r"pip install '?(\w[\w.-]*)", fix):
        return f"add {package[1]} to `dependencies` in pyproject.toml, and run `{_up()}`"
    if "`edgora compose --scenario FILE`" in fix:
        file = f"deploy/scenarios/{os.environ.get('EDGORA_COMPOSE_SCENARIO') or 'compose'}.toml"
        run = 'docker run --rm --user "$(id -u):$(id -g)" --volume "$PWD:/checkout" --workdir /checkout edgora-node'
        return fix.replace("edgora compose --scenario FILE", f"{run} compose --scenario {file}")
    return None


def _up(variables: str = "", options: str = "") -> str:
    """The command names a scenario that was chosen, because the ledger starts with no other.

    It also keeps an image that was chosen, whose models the nodes would lose.
    """
    image = os.environ.get("EDGORA_IMAGE")
    profiles = dict(_PROFILES.values())
    if image in profiles and "EDGORA_NODE_IMAGE" not in variables:
        variables, options = f"EDGORA_NODE_IMAGE=edgora-{image} {variables}", f"--profile {profiles[image]} {options}"
    if scenario := os.environ.get("EDGORA_COMPOSE_SCENARIO"):
        variables = f"EDGORA_SCENARIO={scenario} {variables}"
    return f"{variables}docker compose {options}up --detach"
