"""From the name of a model for chat or speech to a folder that onnxruntime-genai's builder has made of it."""

import importlib.metadata
import importlib.util
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Collection
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Any, Final, NamedTuple

from edgora.client.maps.progress import has_screen
from edgora.client.models.cards import cache_folder
from edgora.client.models.hub import Repository, is_hub_name
from edgora.compute.runtimes.own_models.generating.library import CONFIG_FILE, SOURCE_TOKENIZER_FILE
from edgora.foundation.extras import install_command
from edgora.wire.errors import EdgoraError, Refused, Unavailable

_DEFAULTS: Final = {
    "chat": ("EDGORA_CHAT_MODEL", "HuggingFaceTB/SmolLM2-360M-Instruct@a10cc1512eabd3dde888204e902eca88bddb4951"),
    "transcribe": ("EDGORA_SPEECH_MODEL", "openai/whisper-base@e37978b90ca9030d5170a5c07aadb050351a65bb"),
}
"""The variable that names another, and the model. Both are under Apache-2.0."""
_NEEDED: Final = (".json", ".jinja", ".model", ".safetensors", "merges.txt")
"""Neither code nor pickles."""
_SMALL_BYTES: Final = 2 * 10**9
"""A smaller model loses too much with weights of 4 bits, and gets 8."""


class _Checkpoint(NamedTuple):
    name: str
    version: str
    files: Collection[str]
    path: Callable[[str], Path]
    licence: str = ""

    def settings(self, file: str) -> dict[str, Any]:
        with suppress(ValueError, TypeError, OSError):
            return dict(json.loads(self.path(file).read_bytes())) if file in self.files else {}
        return {}

    @property
    def is_whisper(self) -> bool:
        return self.settings("config.json").get("model_type") == "whisper"

    @property
    def generates(self) -> bool:
        if not any(file.endswith(".safetensors") for file in self.files):
            return False
        if "ForCausalLM" not in str(self.settings("config.json").get("architectures")):
            return self.is_whisper
        return "chat_template.jinja" in self.files or "chat_template" in self.settings("tokenizer_config.json")


def built_folder(source: str, report: Callable[[str], None]) -> tuple[Path, str] | None:
    """Return the folder and the model's name, or None for a model of another kind. Raises EdgoraError."""
    is_default = source in _DEFAULTS and not Path(source, CONFIG_FILE).is_file()
    if is_default:
        variable, default = _DEFAULTS[source]
        source = os.environ.get(variable) or default
    if Path(source, CONFIG_FILE).is_file():
        _require("native", "onnxruntime_genai")
        return Path(source), Path(source).resolve().name
    checkpoint = _checkpoint(source) if is_default else _checkpoint_if_any(source)
    if checkpoint is None or not checkpoint.generates:
        if not is_default:
            return None
        fix = "name a Whisper, or a language model with a chat template, whose weights are safetensors"
        raise Refused(f"{source} is no model for chat or speech", field=variable, fix=fix)
    _require("native", "onnxruntime_genai")
    builder = importlib.metadata.version("onnxruntime-genai")
    builder += "" if checkpoint.is_whisper else "--2"  # earlier conversions lack the model's own tokenizer
    folder = cache_folder() / f"{checkpoint.name.replace('/', '--')}--{checkpoint.version[:16]}--genai-{builder}"
    if not (folder / CONFIG_FILE).is_file():
        _require("chat", "torch", "transformers", "onnx_ir")
        try:
            _build(checkpoint, folder, report)
        except OSError as error:
            fix = "free some disk space, or name another folder in EDGORA_MODEL_CACHE"
            raise Unavailable(f"{folder}: {error.strerror}", field="model", fix=fix) from None
    return folder, checkpoint.name


def _require(extra: str, *libraries: str) -> None:
    if missing := [name for name in libraries if importlib.util.find_spec(name) is None]:
        raise Unavailable(f"this model needs {', '.join(missing)}", fix=f"run `{install_command(extra)}`")


def _checkpoint_if_any(source: str) -> _Checkpoint | None:
    with suppress(EdgoraError):  # the installer of other models says what is wrong, or has it in its cache
        return _checkpoint(source)
    return None


def _checkpoint(source: str) -> _Checkpoint | None:
    if is_hub_name(source) and ":" not in source:
        hub = Repository(source, has_screen())
        return _Checkpoint(hub.name, hub.commit, hub.files, hub.path, hub.licence)
    if not (path := Path(source).resolve()).is_dir():
        return None
    files = {
        file.name: (file.stat().st_size, file.stat().st_ctime_ns) for file in sorted(path.glob("*")) if file.is_file()
    }
    return _Checkpoint(path.name, sha256(ascii((path, files)).encode()).hexdigest(), files, path.joinpath)


def _build(checkpoint: _Checkpoint, folder: Path, report: Callable[[str], None]) -> None:
    report(f"gets {checkpoint.name}" + f" (licence: {checkpoint.licence})" * bool(checkpoint.licence))
    paths = {
        file: checkpoint.path(file) for file in sorted(checkpoint.files) if "/" not in file and file.endswith(_NEEDED)
    }
    is_small = sum(path.stat().st_size for path in paths.values()) < _SMALL_BYTES
    precision = "fp32" if checkpoint.is_whisper else "int8" if is_small else "int4"
    options = ["hf_token=false", *(() if checkpoint.is_whisper else ("prune_lm_head=true",))]
    report(f"converts it to {precision}, once")
    folder.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent, prefix=".") as temporary:
        given, made = Path(temporary, "given"), Path(temporary, "made")
        given.mkdir()
        for file, path in paths.items():
            (given / file).symlink_to(path.resolve())
        builder = [sys.executable, "-P", "-m", "onnxruntime_genai.models.builder", "-e", "cpu", "-p", precision]
        ended = subprocess.run(  # the paths are relative, so that none of this machine gets into the model's digest
            [*builder, "-i", given.name, "-o", made.name, "-c", "cache", "--extra_options", *options],
            cwd=temporary,
            env=os.environ | {"ORT_DISABLE_TELEMETRY": "1", "HF_HUB_OFFLINE": "1"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            check=False,
        )
        if ended.returncode or not (made / CONFIG_FILE).is_file():
            said = ended.stderr.decode(errors="replace").strip().rpartition("\n")[2][-300:]
            cause = "it was killed, probably for lack of memory" if ended.returncode < 0 else said
            fix = "take a smaller model, or one of an architecture that onnxruntime-genai lists"
            raise Refused(f"the builder cannot convert {checkpoint.name}: {cause}", field="model", fix=fix)
        if settings := paths.get("generation_config.json"):  # it has the tokens that Whisper must not write
            shutil.copyfile(settings, made / settings.name)
        if not checkpoint.is_whisper and (tokenizer := paths.get("tokenizer.json")):
            shutil.copyfile(tokenizer, made / SOURCE_TOKENIZER_FILE)
        try:
            made.rename(folder)
        except OSError:
            if not (folder / CONFIG_FILE).is_file():  # or else another process was quicker
                raise
