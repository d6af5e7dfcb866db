"""BERT (Devlin et al. 2019)."""

import numpy as np

from edgora.client.models.convert.graph import FLOAT, INT64, Config, Graph

_TOKENS = ("batch", "tokens")
_MASKED = -1e9
"""Added to the score of padding. Its share of attention is then exactly 0."""


def bare(graph: Graph, config: Config) -> None:
    ids, mask, kinds = (graph.input(name, INT64, _TOKENS) for name in ("input_ids", "attention_mask", "token_type_ids"))
    last = states(graph, config, ids, graph.op("Cast", mask, to=FLOAT), kinds)
    graph.output("last_hidden_state", last, FLOAT, [*_TOKENS, config["hidden_size"]])


def states(graph: Graph, config: Config, ids: str, mask: str, kinds: str) -> str:
    def look_up(table: str, indices: str) -> str:
        return graph.op("Gather", graph.weight(f"embeddings.{table}_embeddings.weight"), indices)

    def add_and_norm(x: str, change: str, layer: str) -> str:
        total = graph.op("Add", graph.linear(change, f"{layer}.dense"), x)
        return graph.layer_norm(total, f"{layer}.LayerNorm", config["layer_norm_eps"])

    ones = graph.op("Add", graph.op("Mul", ids, graph.ints(0)), graph.ints(1))
    positions = graph.op("CumSum", ones, graph.ints(1), exclusive=1)
    x = graph.op(
        "Add", graph.op("Add", look_up("word", ids), look_up("token_type", kinds)), look_up("position", positions)
    )
    x = graph.layer_norm(x, "embeddings.LayerNorm", config["layer_norm_eps"])
    padding = graph.op("Mul", graph.op("Sub", graph.floats(1), mask), graph.floats(_MASKED))
    padding = graph.op("Unsqueeze", padding, graph.ints([1, 2]))
    for number in range(config["num_hidden_layers"]):
        layer = f"encoder.layer.{number}"
        query, key, value = (graph.linear(x, f"{layer}.attention.self.{part}") for part in ("query", "key", "value"))
        attended = graph.attention(query, key, value, config["hidden_size"], config["num_attention_heads"], padding)
        x = add_and_norm(x, attended, f"{layer}.attention.output")
        x = add_and_norm(x, _gelu(graph, graph.linear(x, f"{layer}.intermediate.dense")), f"{layer}.output")
    return x


def _gelu(graph: Graph, x: str) -> str:
    """In the form that onnxruntime fuses into one operator."""
    share = graph.op("Add", graph.op("Erf", graph.op("Div", x, graph.floats(np.sqrt(2)))), graph.floats(1))
    return graph.op("Mul", graph.op("Mul", x, share), graph.floats(0.5))
