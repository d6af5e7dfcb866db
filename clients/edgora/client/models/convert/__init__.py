"""Make an ONNX file, or a ready model's folder, from a model as its maker's library saves it.

The network comes from the first that applies: the three converters here, which need no torch; an ONNX file among the
model's own; torch's exporter. What `cards` puts around a network is the same for all three.
"""

import json
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from safetensors import SafetensorError

from edgora.client.models.cards import GRAPH, TOKENIZER, Card, purpose_of
from edgora.client.models.convert import bert, detr, resnet
from edgora.client.models.convert.exports import LABELS, export
from edgora.client.models.convert.graph import FLOAT, INT64, Config, Graph
from edgora.client.models.convert.picture_settings import classifier_settings, detector_settings, labels_of
from edgora.client.models.convert.saved import CARD_FIX, Saved
from edgora.client.models.convert.text_settings import network_of, text_settings
from edgora.client.models.graphs import ModelFile
from edgora.wire.errors import Refused

__all__ = ["Conversion", "Saved", "explained"]

_WEIGHTS = "model.safetensors"
_RESNET, _BERT, _DETR = "ResNetForImageClassification", "BertModel", "DetrForObjectDetection"
_ASSUMED: dict[str, Config] = {
    _RESNET: {"hidden_act": "relu", "downsample_in_first_stage": False, "downsample_in_bottleneck": False},
    _BERT: {"hidden_act": "gelu", "position_embedding_type": "absolute", "is_decoder": False},
    _DETR: {"activation_function": "relu", "position_embedding_type": "sine", "dilation": False},
}
"""Settings that would change the graph. These values are transformers' defaults."""


class Conversion:
    """Writes into an empty folder. Use it within `explained`."""

    def __init__(self, saved: Saved, folder: Path, *, tells: bool) -> None:
        self._network, self._folder, self._tells = network_of(saved), folder, tells
        self._config = self._network.json("config.json")
        stated = self._config.get("architectures") or [self._config.get("architecture", "model of no stated kind")]
        self._architecture = stated[0]

    @property
    def obstacle(self) -> str:
        """Why none of the three converters applies, if none does."""
        if self._architecture not in _ASSUMED:
            return f"is a {self._architecture}"
        for key, assumed in {**_ASSUMED[self._architecture], "auto_map": None, "quantization_config": None}.items():
            if self._config.get(key, assumed) != assumed:
                return f"has {key} = {self._config[key]!r}"
        return "" if _WEIGHTS in self._network.files else f"has no {_WEIGHTS}"

    def write_bare(self) -> None:
        """Write the network alone, with the names that transformers gives its tensors."""
        if self.obstacle:
            export(self._network, self._folder, "", self.obstacle, tells=self._tells)
            return
        graph = Graph(self._network.path(_WEIGHTS))
        {_RESNET: resnet.bare, _BERT: bert.bare, _DETR: detr.bare}[self._architecture](graph, self._config)
        (self._folder / GRAPH).write_bytes(graph.to_bytes())

    def write_ready(self, settings: Saved, own_graph: Callable[[], Path | None]) -> Card:
        """Write all but the card. `settings` has sentence-transformers' files, and `own_graph` gives the ONNX file to use.

        Settings are read first, so that a refusal comes before the large download.
        """
        match purpose_of(self._config):
            case "classify":
                graph, card = self._classifier(own_graph)
            case "detect":
                graph, card = self._detector(own_graph)
            case _:
                graph, card = self._embedder(settings, own_graph)
        (self._folder / GRAPH).write_bytes(graph.to_bytes())
        return card

    def _graph(self, task: str, path: Path | None) -> tuple[Graph, ModelFile | None]:
        """Return an empty graph, and the ONNX file of the network unless a converter writes that."""
        if path is None and not self.obstacle:
            return Graph(self._network.path(_WEIGHTS)), None
        if path is None:
            export(self._network, self._folder, task, self.obstacle, tells=self._tells)
        file = ModelFile(path or self._folder / GRAPH)
        for name, weights in file.weights.items():
            (self._folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(weights, self._folder / name)
        return Graph(network=file.path), file

    def _classifier(self, own_graph: Callable[[], Path | None]) -> tuple[Graph, Card]:
        config, (picture, normalising) = self._config, classifier_settings(self._network, self._config)
        if (problem := config.get("problem_type")) == "regression":
            raise self._network.not_understood("config.json", "problem_type", problem)
        graph, file = self._graph("classify", own_graph())
        if (named := self._folder / LABELS).is_file():
            config = {"label_names": json.loads(named.read_text())}
        labels, side = labels_of(config), picture.crop or picture.shorter
        pixels = graph.pixels(normalising, side, side)
        if file is None:
            logits, count = resnet.logits(graph, config, pixels), resnet.classes(graph)
        else:
            logits, count = self._output(file, "logits")
            self._check_inputs(file, {file.inputs[0].name}, "float32", (1, 3, side, side))
            graph.add_network({file.inputs[0].name: pixels})
        if count and count != len(labels):
            detail = f"{self._network.name} has {count:,} classes, and {len(labels):,} labels"
            raise Refused(detail, field="model", fix="name each in id2label of its config.json")
        is_each_alone = problem == "multi_label_classification" or len(labels) == 1  # as in transformers' pipeline
        scores = graph.op("Sigmoid", logits) if is_each_alone else graph.op("Softmax", logits, axis=-1)
        graph.output("scores", scores, FLOAT, ["batch", len(labels)])
        return graph, Card(task="classify", title=self._network.name, picture=picture, labels=labels)

    def _detector(self, own_graph: Callable[[], Path | None]) -> tuple[Graph, Card]:
        if self.obstacle or own_graph():
            detail = f"{self._network.name} {self.obstacle or 'is an ONNX file'}; `detect` takes DETR as safetensors"
            raise Refused(detail, field="model", fix=CARD_FIX)
        picture, normalising = detector_settings(self._network)
        detr.detector(graph := Graph(self._network.path(_WEIGHTS)), self._config, normalising)
        return graph, Card(task="detect", title=self._network.name, picture=picture, labels=labels_of(self._config))

    def _embedder(self, settings: Saved, own_graph: Callable[[], Path | None]) -> tuple[Graph, Card]:
        text = text_settings(settings, self._network, self._config)
        graph, file = self._graph("embed", own_graph())
        ids, attended = (graph.input(name, INT64, ("batch", "tokens")) for name in ("input_ids", "attention_mask"))
        mask = graph.op("Cast", attended, to=FLOAT)
        if file is None:
            states = bert.states(graph, self._config, ids, mask, graph.ints(0))
        else:
            states, _ = self._output(file, "last_hidden_state", "token_embeddings")
            self._check_inputs(file, {ids, attended, "token_type_ids"}, "int64", (None, None))
            names = {info.name for info in file.inputs}
            if attended not in names:
                raise Refused(
                    f"{file.path.name} has no input {attended}, so it would read padding", field="model", fix=CARD_FIX
                )
            graph.add_network({name: graph.op("Sub", ids, ids) for name in names & {"token_type_ids"}})
        vectors = graph.pooled(states, mask, takes_first=text.takes_first, normalises=text.normalises)
        graph.output("vectors", vectors, FLOAT, ["batch", text.size])
        (self._folder / TOKENIZER).write_bytes(text.tokenizer)
        return graph, text.card

    def _output(self, file: ModelFile, *names: str) -> tuple[str, int]:
        """Return the output that has one of these names, and the length of its last axis if that is stated."""
        for info in file.outputs:
            if info.name in names and info.dtype == "float32":
                return info.name, last if isinstance(last := (info.shape or (0,))[-1], int) else 0
        detail = f"{self._network.name} gives {'; '.join(map(str, file.outputs))}, and no {names[0]} of float32"
        raise Refused(detail, field="model", fix=CARD_FIX)

    def _check_inputs(self, file: ModelFile, names: set[str], dtype: str, shape: tuple[int | None, ...]) -> None:
        for info in file.inputs:
            axes = shape if info.shape is None else info.shape
            fits = len(axes) == len(shape) and all(
                a == b or not isinstance(a, int) for a, b in zip(axes, shape, strict=True)
            )
            if not (info.is_optional or (info.name in names and info.dtype == dtype and fits)):
                detail = f"{self._network.name} takes {info}, which its settings do not lead to"
                raise Refused(detail, field="model", fix=CARD_FIX)


@contextmanager
def explained(saved: Saved) -> Iterator[None]:
    """Turn what damaged files raise into Refused."""
    fix = "save or download it again"
    try:
        yield
    except KeyError as error:
        raise Refused(f"the settings of {saved.name} lack {error}", field="model", fix=fix) from None
    except (SafetensorError, ValueError, TypeError, AttributeError, IndexError, ZeroDivisionError) as error:
        raise Refused(f"{saved.name} cannot be converted: {error}", field="model", fix=fix) from None
