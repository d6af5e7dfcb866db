"""ResNet (He et al. 2016), with the stride in the 3 x 3 convolution, as transformers and timm have it."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from edgora.client.models.convert.graph import FLOAT, Config, Graph

_Layer = tuple[str, str]
"""The names of a convolution and of its normalisation."""


class Block(NamedTuple):
    layers: Sequence[_Layer]
    shortcut: _Layer
    """It has weights only where the shape changes."""
    stride: int


def features(graph: Graph, x: str, stem: _Layer, blocks: Iterable[Block]) -> str:
    x = graph.op("Relu", graph.convolution(x, *stem, stride=2))
    x = graph.op("MaxPool", x, kernel_shape=[3, 3], pads=[1] * 4, strides=[2, 2])
    for layers, shortcut, stride in blocks:
        y = x
        for number, layer in enumerate(layers):
            y = graph.op("Relu", y) if number else y
            y = graph.convolution(y, *layer, stride=stride if number == len(layers) - 2 else 1)
        if graph.has(f"{shortcut[0]}.weight"):
            x = graph.convolution(x, *shortcut, stride=stride)
        x = graph.op("Relu", graph.op("Add", y, x))
    return x


def bare(graph: Graph, config: Config) -> None:
    pixels = graph.input("pixel_values", FLOAT, ["batch", 3, "height", "width"])
    graph.output("logits", logits(graph, config, pixels), FLOAT, ["batch", classes(graph)])


def classes(graph: Graph) -> int:
    return len(graph.read("classifier.1.bias"))


def logits(graph: Graph, config: Config, pixels: str) -> str:
    def layer(name: str) -> _Layer:
        return f"resnet.{name}.convolution", f"resnet.{name}.normalization"

    count = 3 if config["layer_type"] == "bottleneck" else 2
    blocks = [
        Block(
            [layer(f"encoder.stages.{stage}.layers.{block}.layer.{number}") for number in range(count)],
            layer(f"encoder.stages.{stage}.layers.{block}.shortcut"),
            stride=2 if stage and not block else 1,
        )
        for stage, depth in enumerate(config["depths"])
        for block in range(depth)
    ]
    x = features(graph, pixels, layer("embedder.embedder"), blocks)
    return graph.linear(graph.op("Flatten", graph.op("GlobalAveragePool", x)), "classifier.1")
