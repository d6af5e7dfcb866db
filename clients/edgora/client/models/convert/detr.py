"""DETR (Carion et al. 2020) on a ResNet. It gives one box for each object, so nothing has to suppress duplicates."""

import math
from itertools import count, takewhile

import numpy as np

from edgora.client.models.convert import resnet
from edgora.client.models.convert.graph import FLOAT, INT64, Config, Graph

_BACKBONE = "model.backbone.conv_encoder.model"
_CORNERS = [[1, 0, 1, 0], [0, 1, 0, 1], [-0.5, 0, 0.5, 0], [0, -0.5, 0, 0.5]]
"""From a box's centre, width and height to its left, top, right and bottom."""


def bare(graph: Graph, config: Config) -> None:
    logits, boxes = _predictions(graph, config, graph.input("pixel_values", FLOAT, ["batch", 3, "height", "width"]))
    classes = len(graph.read("class_labels_classifier.bias"))
    graph.output("logits", logits, FLOAT, ["batch", config["num_queries"], classes])
    graph.output("pred_boxes", boxes, FLOAT, ["batch", config["num_queries"], 4])


def detector(graph: Graph, config: Config, processing: Config) -> None:
    logits, boxes = _predictions(graph, config, graph.pixels(processing, "height", "width"))
    but_last = graph.ints([0]), graph.ints([-1]), graph.ints([2])  # the last class is "no object"
    scores = graph.op("Slice", graph.op("Softmax", logits, axis=-1), *but_last)
    corners = graph.op("Clip", graph.op("MatMul", boxes, graph.floats(_CORNERS)), graph.floats(0), graph.floats(1))
    shape = ["batch", config["num_queries"]]
    graph.output("scores", graph.op("ReduceMax", scores, axes=[2], keepdims=0), FLOAT, shape)
    graph.output("labels", graph.op("ArgMax", scores, axis=2, keepdims=0), INT64, shape)
    graph.output("boxes", corners, FLOAT, [*shape, 4])


def _predictions(graph: Graph, config: Config, pixels: str) -> tuple[str, str]:
    size = config["d_model"]

    def attend(x: str, place: str, to: str, its_place: str, layer: str, heads: int) -> str:
        query = graph.linear(graph.op("Add", x, place), f"{layer}.q_proj")
        key = graph.linear(graph.op("Add", to, its_place), f"{layer}.k_proj")
        attended = graph.attention(query, key, graph.linear(to, f"{layer}.v_proj"), size, heads)
        return graph.layer_norm(graph.op("Add", x, graph.linear(attended, f"{layer}.out_proj")), f"{layer}_layer_norm")

    def feed_forward(x: str, layer: str) -> str:
        change = graph.linear(graph.op("Relu", graph.linear(x, f"{layer}.fc1")), f"{layer}.fc2")
        return graph.layer_norm(graph.op("Add", x, change), f"{layer}.final_layer_norm")

    grid = graph.convolution(_backbone(graph, pixels), "model.input_projection")
    seen, places = (_as_tokens(graph, x) for x in (grid, _places(graph, grid, size)))
    for number in range(config["encoder_layers"]):
        layer, heads = f"model.encoder.layers.{number}", config["encoder_attention_heads"]
        seen = feed_forward(attend(seen, places, seen, places, f"{layer}.self_attn", heads), layer)
    name = "model.query_position_embeddings.weight"
    queries = graph.weight(name, graph.read(name)[None])
    x = graph.floats(np.zeros((1, config["num_queries"], size)))
    for number in range(config["decoder_layers"]):
        layer, heads = f"model.decoder.layers.{number}", config["decoder_attention_heads"]
        x = attend(x, queries, x, queries, f"{layer}.self_attn", heads)
        x = feed_forward(attend(x, queries, seen, places, f"{layer}.encoder_attn", heads), layer)
    x = boxes = graph.layer_norm(x, "model.decoder.layernorm")
    for number, activation in enumerate(("Relu", "Relu", "Sigmoid")):
        boxes = graph.op(activation, graph.linear(boxes, f"bbox_predictor.layers.{number}"))
    return graph.linear(x, "class_labels_classifier"), boxes


def _backbone(graph: Graph, pixels: str) -> str:
    blocks = []
    for stage in range(1, 5):
        names = (f"{_BACKBONE}.layer{stage}.{block}" for block in count())
        for block, name in enumerate(takewhile(lambda name: graph.has(f"{name}.conv1.weight"), names)):
            layers = [(f"{name}.conv{n}", f"{name}.bn{n}") for n in (1, 2, 3) if graph.has(f"{name}.conv{n}.weight")]
            shortcut = f"{name}.downsample.0", f"{name}.downsample.1"
            blocks.append(resnet.Block(layers, shortcut, stride=2 if stage > 1 and not block else 1))
    return resnet.features(graph, pixels, (f"{_BACKBONE}.conv1", f"{_BACKBONE}.bn1"), blocks)


def _places(graph: Graph, grid: str, size: int) -> str:
    """Encode each cell's row and column as waves, [batch, size, rows, columns]."""
    zeros = graph.op("Mul", graph.op("ReduceMean", grid, axes=[1]), graph.floats(0))
    ones = graph.op("Add", zeros, graph.floats(1))
    channels = np.arange(size // 2).reshape(-1, 1, 1)
    lengths = graph.op("Pow", graph.floats(10_000), graph.floats(4 * (channels // 2) / size))
    phases = graph.floats(channels % 2 * math.pi / 2)  # every other wave is a cosine
    waves = []
    for axis in (2, 3):
        counted, total = graph.op("CumSum", ones, graph.ints(axis)), graph.op("ReduceSum", ones, graph.ints([axis]))
        angle = graph.op("Mul", graph.op("Div", counted, total), graph.floats(2 * math.pi))
        waves.append(graph.op("Sin", graph.op("Add", graph.op("Div", angle, lengths), phases)))
    return graph.op("Concat", *waves, axis=1)


def _as_tokens(graph: Graph, grid: str) -> str:
    return graph.op("Transpose", graph.op("Reshape", grid, graph.ints([0, 0, -1])), perm=[0, 2, 1])
