"""Make an ONNX file from a model as transformers saves it, without torch. Three architectures are known."""

import json
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from safetensors import SafetensorError

from edgora.client.models.cards import Card, Picture
from edgora.client.models.convert import bert, detr, resnet
from edgora.client.models.convert.graph import Config, Graph
from edgora.wire.errors import Refused

__all__ = ["Saved", "bare_graph", "ready_graph"]

_WEIGHTS = "model.safetensors"
_RESNET, _BERT, _DETR = "ResNetForImageClassification", "BertModel", "DetrForObjectDetection"
_ASSUMED: dict[str, Config] = {
    _RESNET: {"hidden_act": "relu", "downsample_in_first_stage": False, "downsample_in_bottleneck": False},
    _BERT: {"hidden_act": "gelu", "position_embedding_type": "absolute", "is_decoder": False},
    _DETR: {"activation_function": "relu", "position_embedding_type": "sine", "dilation": False},
}
"""Settings that would change the graph. These values are transformers' defaults."""
_DETECTED_PICTURE = Picture(shorter=480, longer=800)
"""The smallest size that DETR was trained on. It takes a third of the time of 800, at which its makers evaluate."""
_EXPORT_FIX = "export it with `optimum-cli export onnx`, and give that file to `edge.model`"


class Saved(NamedTuple):
    """A model's files, in a folder or on Hugging Face."""

    name: str
    files: Collection[str]
    path: Callable[[str], Path]

    def json(self, file: str) -> Any:
        if file not in self.files:
            raise Refused(f"{self.name} has no {file}", field="model")
        return json.loads(self.path(file).read_bytes())


def bare_graph(saved: Saved) -> bytes:
    """Return the network alone, with the names that transformers gives its tensors. Raises Refused."""
    with _explained(saved):
        architecture, config, graph = _open(saved)
        {_RESNET: resnet.bare, _BERT: bert.bare, _DETR: detr.bare}[architecture](graph, config)
        return graph.to_bytes()


def ready_graph(saved: Saved) -> tuple[bytes, Card]:
    """Return the network with the processing around it, as `cards` describes. Raises Refused."""
    with _explained(saved):
        architecture, config, graph = _open(saved)
        add = {_RESNET: _classifier, _BERT: _embedder, _DETR: _detector}[architecture]
        card = add(saved, config, graph)
        return graph.to_bytes(), card


def _open(saved: Saved) -> tuple[str, Config, Graph]:
    config = saved.json("config.json")
    architecture, *_ = config.get("architectures") or ["model of no stated architecture"]
    if architecture not in _ASSUMED:
        detail = f"{saved.name} is a {architecture}; only {', '.join(_ASSUMED)} are converted to ONNX here"
        raise Refused(detail, field="model", fix=_EXPORT_FIX)
    for key, assumed in _ASSUMED[architecture].items():
        if config.get(key, assumed) != assumed:
            detail = f"{saved.name} has {key} = {config[key]!r}; only {assumed!r} is converted to ONNX here"
            raise Refused(detail, field="model", fix=_EXPORT_FIX)
    if _WEIGHTS not in saved.files:
        raise Refused(f"{saved.name} has no {_WEIGHTS}", field="model", fix=_EXPORT_FIX)
    return architecture, config, Graph(saved.path(_WEIGHTS))


def _classifier(saved: Saved, config: Config, graph: Graph) -> Card:
    processing = saved.json("preprocessor_config.json")
    side = processing["size"] if isinstance(processing["size"], int) else processing["size"]["shortest_edge"]
    resnet.classifier(graph, config, processing, side)
    shorter = int(side / processing.get("crop_pct", 1))
    picture = Picture(shorter=shorter, crop=side, resample="bicubic" if processing.get("resample") == 3 else "bilinear")
    return Card(task="classify", title=saved.name, picture=picture, labels=_labels(config))


def _detector(saved: Saved, config: Config, graph: Graph) -> Card:
    detr.detector(graph, config, saved.json("preprocessor_config.json"))
    return Card(task="detect", title=saved.name, picture=_DETECTED_PICTURE, labels=_labels(config))


def _embedder(saved: Saved, config: Config, graph: Graph) -> Card:
    modules = {module["type"].rpartition(".")[2]: module["path"] for module in saved.json("modules.json")}
    pooling = saved.json(f"{modules['Pooling']}/config.json")
    modes = [key.removeprefix("pooling_mode_") for key, value in pooling.items() if value is True and "mode" in key]
    mode = pooling.get("pooling_mode") or "+".join(modes).removesuffix("_tokens").removesuffix("_token")
    others = sorted(modules.keys() - {"Transformer", "Pooling", "Normalize"})
    if others or mode not in {"mean", "cls"}:
        what = f"the module {others[0]}" if others else f"the pooling {mode}"
        raise Refused(f"{saved.name} has {what}, which is not converted here", field="model", fix=_EXPORT_FIX)
    settings = saved.json("sentence_bert_config.json")
    if settings.get("do_lower_case"):
        raise Refused(f"{saved.name} has do_lower_case, which is not converted here", field="model", fix=_EXPORT_FIX)
    bert.embedder(graph, config, takes_first=mode == "cls", normalises="Normalize" in modules)
    most = settings.get("max_seq_length")
    most = most or min(saved.json("tokenizer_config.json")["model_max_length"], config["max_position_embeddings"])
    return Card(task="embed", title=saved.name, max_tokens=most)


def _labels(config: Config) -> list[str]:
    """ImageNet lists synonyms, of which the first is the usual word."""
    names = config["id2label"]
    return [names.get(str(number), "").partition(",")[0] for number in range(max(map(int, names)) + 1)]


@contextmanager
def _explained(saved: Saved) -> Iterator[None]:
    try:
        yield
    except KeyError as error:
        raise Refused(f"the settings of {saved.name} lack {error}", field="model", fix=_EXPORT_FIX) from None
    except (SafetensorError, ValueError, TypeError, AttributeError, OSError) as error:
        raise Refused(f"{saved.name} cannot be converted: {error}", field="model", fix=_EXPORT_FIX) from None
