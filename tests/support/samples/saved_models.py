"""Tiny models in the folders that transformers and sentence-transformers save. Writing one needs neither."""

import json

import numpy as np
from safetensors.numpy import save_file
from tokenizers import Tokenizer, models, normalizers, pre_tokenizers, processors

from edgora.client.models.ready import Ready
from edgora.client.models.results import Outputs
from support.samples import small_models

WORDS = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]", "query", ":", "red", "apples", "pears"]


def write(folder, files):
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(json.dumps(content))


def modules(*kinds, first=""):
    return [
        {
            "idx": n,
            "name": str(n),
            "path": f"{n}_{kind}" if n else first,
            "type": f"sentence_transformers.models.{kind}",
        }
        for n, kind in enumerate(("Transformer", *kinds))
    ]


def embedder(folder, files=(), *, seed=0, first=""):
    """A BERT of one layer that reads 16 tokens and gives 8 numbers. `first` is the folder of its first module."""
    layer, random = "encoder.layer.0.", np.random.default_rng(seed)
    tables = {"word": len(WORDS), "position": 16, "token_type": 2}
    shapes = {f"embeddings.{table}_embeddings.weight": (rows, 8) for table, rows in tables.items()}
    attention = (f"attention.{part}" for part in ("self.query", "self.key", "self.value", "output.dense"))
    for part in (*attention, "intermediate.dense", "output.dense"):
        shapes |= {f"{layer}{part}.weight": (8, 8), f"{layer}{part}.bias": 8}
    for norm in ("embeddings", f"{layer}attention.output", f"{layer}output"):
        shapes |= {f"{norm}.LayerNorm.weight": 8, f"{norm}.LayerNorm.bias": 8}
    config = {"architectures": ["BertModel"], "model_type": "bert", "vocab_size": len(WORDS), "layer_norm_eps": 1e-12}
    config |= {"hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1, "num_attention_heads": 2}
    config |= {"max_position_embeddings": 16}
    write(folder / first, {"config.json": config, "sentence_bert_config.json": {"max_seq_length": 16}})
    pooling = {"word_embedding_dimension": 8, "pooling_mode_mean_tokens": True}
    write(folder, {"modules.json": modules("Pooling", first=first), "1_Pooling/config.json": pooling, **dict(files)})
    weights = {name: random.normal(size=shape).astype("f") for name, shape in shapes.items()}
    save_file(weights, folder / first / "model.safetensors")
    tokenizer = Tokenizer(models.WordPiece({word: n for n, word in enumerate(WORDS)}, unk_token="[UNK]"))
    tokenizer.normalizer, tokenizer.pre_tokenizer = normalizers.BertNormalizer(), pre_tokenizers.BertPreTokenizer()
    tokenizer.post_processor = processors.BertProcessing(("[SEP]", 3), ("[CLS]", 2))
    tokenizer.save(str(folder / first / "tokenizer.json"))
    return folder


def classifier(folder, config=(), processing=()):
    """A ResNet of two classes. The second logit is 1, and the first grows from 0 with the photo's brightness."""
    weights = {"classifier.1.weight": np.eye(2, 1, dtype="f"), "classifier.1.bias": np.array([0, 1], "f")}
    block = {f"encoder.stages.0.layers.0.layer.{number}": (1, 1, 3, 3) for number in (0, 1)}
    for layer, shape in {"embedder.embedder": (1, 3, 7, 7), **block}.items():
        weights[f"resnet.{layer}.convolution.weight"] = np.full(shape, 1 / np.prod(shape), "f")
        for part, value in (("weight", 1), ("bias", 0), ("running_mean", 0), ("running_var", 1)):
            weights[f"resnet.{layer}.normalization.{part}"] = np.full(1, value, "f")
    own = {"architectures": ["ResNetForImageClassification"], "model_type": "resnet", "layer_type": "basic"}
    own |= {"depths": [1], "embedding_size": 1, "hidden_sizes": [1]}
    usual = {"size": {"shortest_edge": 32}, "image_mean": [0.5] * 3, "image_std": [0.25] * 3}
    write(folder, {"config.json": own | dict(config), "preprocessor_config.json": usual | dict(processing)})
    save_file(weights, folder / "model.safetensors")
    return folder


def embed(source, texts, **options):
    """Like `edge.embed`, with onnxruntime in place of the servers."""
    ready = Ready("embed", source, {})
    batches = ready.batches(texts, **options)
    return batches.vectors([small_models.reference(ready.caller.file.path, one)["vectors"] for one in batches], None, 0)


def classify(source, photo):
    """Return the five best scores by label, in the same way."""
    ready = Ready("classify", source, {})
    outputs = Outputs(small_models.reference(ready.caller.file.path, ready.pixels(photo)[0]), None, None)
    return dict(ready.labels(outputs, 5))
