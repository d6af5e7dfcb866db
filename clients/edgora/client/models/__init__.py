"""ONNX models on the servers: any model by `Client.model`, and ready ones by `classify`, `embed` and `detect`.

`cards`, `limits`, `sources` and `results` can be imported without the libraries of the extra `models`. A client imports the
others when it first uses a model.
"""

from importlib.util import find_spec

from edgora.wire.errors import Refused
from edgora.wire.extras import install_command

__all__ = ["require_libraries"]

_LIBRARIES = ("numpy", "onnx", "huggingface_hub", "safetensors", "tokenizers")


def require_libraries() -> None:
    """Raise Refused unless the extra `models` is installed."""
    if missing := [name for name in _LIBRARIES if find_spec(name) is None]:
        detail = f"models need libraries that are not installed: {', '.join(missing)}"
        raise Refused(detail, field="model", fix=install_command("models"))
