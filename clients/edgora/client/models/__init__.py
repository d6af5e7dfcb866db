"""ONNX models on the servers: any model by `Client.model`, and ready ones by `classify`, `embed` and `detect`.

`cards`, `limits`, `sources` and `results` can be imported without the libraries of the extra `models`. A client imports the
others when it first uses a model.
"""

from importlib.util import find_spec

from edgora.foundation.extras import install_command
from edgora.wire.errors import Refused

__all__ = ["require_libraries"]

_FOR_A_FILE = ("numpy", "onnx")
_LIBRARIES = (*_FOR_A_FILE, "huggingface_hub", "safetensors", "tokenizers")


def require_libraries(*, for_file: bool = False) -> None:
    """Raise Refused unless the extra `models` is installed. With `for_file`, numpy and onnx do, as for an ONNX file."""
    if missing := [name for name in (_FOR_A_FILE if for_file else _LIBRARIES) if find_spec(name) is None]:
        what = "models" if for_file else "ready models, downloads and conversions"
        detail = f"{what} need libraries that are not installed: {', '.join(missing)}"
        raise Refused(detail, field="model", fix=install_command("models"))
