"""Have torch export a model. That runs in a process of its own, so that the caller keeps neither torch nor its memory."""

import os
import sys
from importlib.util import find_spec
from pathlib import Path

from edgora.client.models.convert.saved import Saved
from edgora.foundation.extras import install_command
from edgora.outbound.environment import run_child
from edgora.wire.errors import Refused

LABELS = "labels.json"
_BY_HAND = "export it with `optimum-cli export onnx`, and name the folder that this writes"


def missing_libraries(saved: Saved) -> list[str]:
    maker = "timm" if "pretrained_cfg" in saved.json("config.json") else "transformers"
    return [name for name in ("torch", maker, "onnxscript", "onnxruntime") if find_spec(name) is None]


def export(saved: Saved, folder: Path, task: str, why: str, *, tells: bool) -> None:
    """Write model.onnx into the folder, once it agrees with the original. Raises Refused.

    With a `task`, the preparation of its input is compared too. `why` says why torch is needed.
    """
    if "auto_map" in saved.json("config.json"):
        raise Refused(f"{saved.name} needs code of its own (auto_map), which is never run", field="model", fix=_BY_HAND)
    files = [name for name in saved.files if "/" not in name and name.endswith((".json", ".safetensors"))]
    if not any(name.endswith(".safetensors") for name in files):
        fix = "load it with its library, save it again with `save_pretrained`, and name that folder"
        raise Refused(f"{saved.name} has neither an ONNX file nor weights as safetensors", field="model", fix=fix)
    if missing := missing_libraries(saved):
        fix = install_command("export") + " timm" * ("timm" in missing)
        raise Refused(f"{saved.name} {why}; its export needs {', '.join(missing)}", field="model", fix=fix)
    (source,) = {saved.path(name).parent for name in files}
    if tells:
        sys.stderr.write(
            f"edgora: exporting {saved.name} with torch and checking it, once; this takes about a minute\n"
        )
    command = [sys.executable, "-P", "-m", f"{__package__}.exporter", str(source.absolute()), str(folder), task]
    environment = os.environ | {"HF_HUB_OFFLINE": "1", "ORT_DISABLE_TELEMETRY": "1"}
    ended = run_child(command, environment)
    if ended.returncode:
        cause = (
            ended.stderr.strip().rpartition("\n")[2] if ended.returncode > 0 else "it was killed, perhaps for memory"
        )
        raise Refused(f"{saved.name} cannot be exported: {cause}", field="model", fix=_BY_HAND)
