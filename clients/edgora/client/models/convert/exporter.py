"""The process that `exports` starts: SOURCE FOLDER TASK. It fails with the cause as its last line.

The export is compared with the original on other inputs, of other shapes, than it was traced with.
"""

import json
import sys
from collections.abc import Mapping
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any, NamedTuple

from edgora.foundation.gc_at_start import collect_seldom

if __name__ == "__main__":
    collect_seldom()

import numpy as np
import onnxruntime
import torch
from PIL import Image
from tokenizers import Tokenizer

from edgora.client.models.cards import GRAPH
from edgora.client.models.convert.exports import LABELS
from edgora.client.models.convert.picture_settings import classifier_settings
from edgora.client.models.convert.saved import Saved
from edgora.client.models.convert.text_settings import tokenizer_of
from edgora.client.models.fitting import fitted

_OPSET = 18
_TOLERANCE = 1e-3
"""Of an output's largest value. Another order of sums gives a hundredth of this, and a wrong graph far more."""
_PIXEL_TOLERANCE = 1 / 255
"""On average. Libraries round differently when they scale."""
_TEXTS = ["A man is eating.", "Yes", "Überraschung: a NAÏVE café in 東京, at 9:30!", "The fox jumps.", "no"]


class _Original(NamedTuple):
    network: Any
    traced: Mapping[str, Any]
    tried: Mapping[str, Any]


class _Tensors(torch.nn.Module):  # type: ignore[misc]  # torch is not always installed
    """A network that takes its tensors in order, and gives only tensors, by name."""

    def __init__(self, network: Any, names: list[str], task: str) -> None:
        super().__init__()
        self.network, self.names, self.task = network, names, task

    def forward(self, tensors: list[Any]) -> dict[str, Any]:
        outputs = self.network(tensors[0], **dict(zip(self.names[1:], tensors[1:], strict=True)))
        named = {"logits": outputs} if torch.is_tensor(outputs) else outputs
        return dict([pair for pair in named.items() if torch.is_tensor(pair[1])][: 1 if self.task else None])


def _import_torchvision() -> None:
    """A torchvision for another build of torch fails to import, for two native operators that no export needs."""
    try:
        import_module("torchvision")
    except RuntimeError:
        for name in ("nms", "qnms"):
            torch.library.define(f"torchvision::{name}", "(Tensor dets, Tensor scores, float iou_threshold) -> Tensor")
        for name in [name for name in sys.modules if name.startswith("torchvision.")]:
            del sys.modules[name]
        import_module("torchvision")


def _photos() -> list[Image.Image]:
    """Patches of colour, in which a shift by one pixel shows."""
    noise = np.random.default_rng(0).integers(0, 256, (3, 30, 40, 3), np.uint8)
    return [Image.fromarray(one).resize((500, 375), Image.Resampling.BICUBIC) for one in noise]


def _of_photos(saved: Saved, task: str, network: Any, pixels: Any) -> _Original:
    if task:
        picture, normalising = classifier_settings(saved, saved.json("config.json"))
        ours = np.asarray(fitted(_photos()[0], picture)) / 255
        theirs = pixels[0].numpy().transpose(1, 2, 0) * normalising["image_std"] + normalising["image_mean"]
        if ours.shape != theirs.shape or np.abs(ours - theirs).mean() > _PIXEL_TOLERANCE:
            raise ValueError("its library prepares a photo in another way than its settings say")
    return _Original(network, {"pixel_values": pixels[:2]}, {"pixel_values": pixels[2:]})


def _from_timm(saved: Saved, source: Path, folder: Path, task: str) -> _Original:
    timm = import_module("timm")
    network = timm.create_model(f"local-dir:{source}", pretrained=True)
    config = saved.json("config.json")
    if not config.keys() & {"label_names", "id2label"} and (subset := timm.data.infer_imagenet_subset(network)):
        names = timm.data.ImageNetInfo(subset)
        (folder / LABELS).write_text(json.dumps([names.index_to_description(n) for n in range(network.num_classes)]))
    prepare = timm.data.create_transform(**timm.data.resolve_model_data_config(network))
    return _of_photos(saved, task, network, torch.stack([prepare(photo) for photo in _photos()]))


def _from_transformers(saved: Saved, source: Path, task: str) -> _Original:
    transformers = import_module("transformers")
    (architecture, *_) = saved.json("config.json").get("architectures") or ["AutoModel"]
    # sentence-transformers loads the network without the head that it was once trained with.
    kind = getattr(transformers, "AutoModel" if task == "embed" or "modules.json" in saved.files else architecture)
    network, loading = kind.from_pretrained(
        source, dtype=torch.float32, attn_implementation="eager", use_safetensors=True, output_loading_info=True
    )
    used = (name for name in loading["missing_keys"] if not name.endswith("num_batches_tracked"))
    if missing := sorted(name for name in used if not (task and name.startswith("pooler."))):
        raise ValueError(f"its weights lack {missing[0]}, which transformers would fill with random numbers")
    if network.can_generate() or network.main_input_name not in {"pixel_values", "input_ids"}:
        raise ValueError(
            f"it is a {architecture}, and only networks that read a text or photo in one pass are exported"
        )
    if network.main_input_name == "pixel_values":
        # The package's own name for this class asks for torchvision, which Pillow's processors do not need.
        processors = import_module("transformers.models.auto.image_processing_auto").AutoImageProcessor
        prepare = processors.from_pretrained(source, backend="pil", trust_remote_code=False)
        return _of_photos(saved, task, network, prepare(_photos(), return_tensors="pt")["pixel_values"])
    theirs = transformers.AutoTokenizer.from_pretrained(source, trust_remote_code=False)
    if task:
        ours = Tokenizer.from_str(tokenizer_of(saved).decode())
        ours.no_padding()
        ours.no_truncation()
        if [ours.encode(text).ids for text in _TEXTS] != theirs(_TEXTS)["input_ids"]:
            raise ValueError("transformers makes other tokens of a text than its tokenizer.json does")
    return _Original(network, *(theirs(texts, padding=True, return_tensors="pt") for texts in (_TEXTS[:2], _TEXTS[2:])))


def _export(original: _Original, path: Path, task: str) -> None:
    names = list(original.traced)
    network = _Tensors(original.network, names, task).eval()
    with torch.no_grad():
        expected = network(list(original.tried.values()))
    axes = {0: "batch"} if names == ["pixel_values"] else {0: "batch", 1: "tokens"}
    model = torch.onnx.export(
        network,
        (list(original.traced.values()),),
        input_names=names,
        output_names=list(expected),
        dynamic_shapes=([axes] * len(names),),
        opset_version=_OPSET,
        verbose=False,
    ).model_proto
    graph = model.graph
    for part in (graph, *graph.node, *graph.input, *graph.output, *graph.value_info, *graph.initializer):
        del part.metadata_props[:]  # they hold this machine's paths, and servers need equal bytes to form a class
    path.write_bytes(model.SerializeToString(deterministic=True))
    session = onnxruntime.InferenceSession(path, providers=["CPUExecutionProvider"])
    outputs = session.run(list(expected), {name: tensor.numpy() for name, tensor in original.tried.items()})
    for (name, tensor), ours in zip(expected.items(), outputs, strict=True):
        theirs = tensor.numpy()
        gap = np.abs(ours - theirs).max() if ours.shape == theirs.shape else np.inf
        if not gap <= _TOLERANCE * np.abs(theirs).max():
            raise ValueError(f"on a sample, the export's {name} differs from the original's by {gap:.2g}")


def _main(source: Path, folder: Path, task: str) -> None:
    if find_spec("torchvision") is not None:
        _import_torchvision()
    saved = Saved(source.name, [file.name for file in source.iterdir()], source.joinpath)
    is_timm = "pretrained_cfg" in saved.json("config.json")
    original = _from_timm(saved, source, folder, task) if is_timm else _from_transformers(saved, source, task)
    _export(original, folder / GRAPH, task)


if __name__ == "__main__":
    try:
        _main(Path(sys.argv[1]), Path(sys.argv[2]), sys.argv[3])
    except Exception as error:  # the libraries' errors have no common base
        sys.exit("\n" + " ".join(str(error.__cause__ or error).split())[:400])
