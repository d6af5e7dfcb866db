"""Small ONNX models for tests. They are built from fixed weights, so nothing is downloaded and the bytes never change.

path = small_models.save(small_models.dense(), tmp_path / "dense.onnx")
expected = small_models.reference(path, small_models.sample(small_models.dense()))
"""

import json
import os
from pathlib import Path

import numpy as np
import onnx
from onnx import TensorProto, helper, numpy_helper

FLOAT, INT64 = TensorProto.FLOAT, TensorProto.INT64
COLOURS = ("red", "green", "blue")


def weights(name, *shape, seed=0):
    """Multiples of 1/256 from a generator whose stream numpy keeps."""
    values = np.random.RandomState(seed).randint(-128, 128, shape) / 256
    return numpy_helper.from_array(values.astype(np.float32), name)


def model_of(nodes, inputs, outputs, initializers=(), opsets=(("", 17),)):
    """`inputs` and `outputs` are triples of name, type and shape."""
    graph = helper.make_graph(
        nodes,
        "test",
        [helper.make_tensor_value_info(*tensor) for tensor in inputs],
        [helper.make_tensor_value_info(*tensor) for tensor in outputs],
        initializers,
    )
    return helper.make_model(graph, ir_version=8, opset_imports=[helper.make_opsetid(*opset) for opset in opsets])


def dense(width=32, seed=0):
    """x: float32[batch, 8] -> y: float32[batch, 4], with one hidden layer."""
    nodes = [
        helper.make_node("Gemm", ["x", "w1", "b1"], ["linear"]),
        helper.make_node("Relu", ["linear"], ["hidden"]),
        helper.make_node("MatMul", ["hidden", "w2"], ["y"]),
    ]
    constants = [weights("w1", 8, width, seed=seed), weights("b1", width, seed=1), weights("w2", width, 4, seed=2)]
    return model_of(nodes, [("x", FLOAT, ["batch", 8])], [("y", FLOAT, ["batch", 4])], constants)


def convolutional():
    """pixel_values: float32[batch, 3, height, width] -> logits: float32[batch, 5]."""
    nodes = [
        helper.make_node("Conv", ["pixel_values", "kernel"], ["convolved"], kernel_shape=[3, 3], pads=[1, 1, 1, 1]),
        helper.make_node("Relu", ["convolved"], ["active"]),
        helper.make_node("GlobalAveragePool", ["active"], ["pooled"]),
        helper.make_node("Flatten", ["pooled"], ["features"]),
        helper.make_node("MatMul", ["features", "head"], ["logits"]),
    ]
    inputs = [("pixel_values", FLOAT, ["batch", 3, "height", "width"])]
    constants = [weights("kernel", 16, 3, 3, 3), weights("head", 16, 5, seed=1)]
    return model_of(nodes, inputs, [("logits", FLOAT, ["batch", 5])], constants)


def tokens():
    """ids, mask: int64[batch, tokens] -> vectors: float32[batch, tokens, 16], count: int64[batch]. Ids are below 100."""
    nodes = [
        helper.make_node("Gather", ["table", "ids"], ["found"]),
        helper.make_node("MatMul", ["found", "mix"], ["mixed"]),
        helper.make_node("Tanh", ["mixed"], ["vectors"]),
        helper.make_node("ReduceSum", ["mask", "one"], ["count"], keepdims=0),
    ]
    inputs = [("ids", INT64, ["batch", "tokens"]), ("mask", INT64, ["batch", "tokens"])]
    outputs = [("vectors", FLOAT, ["batch", "tokens", 16]), ("count", INT64, ["batch"])]
    one = numpy_helper.from_array(np.array([1], np.int64), "one")
    return model_of(nodes, inputs, outputs, [weights("table", 100, 16), weights("mix", 16, 16, seed=1), one])


def fixed():
    """x: float32[1, 8] -> y: float32[1, 4]. It takes no batches."""
    nodes = [helper.make_node("MatMul", ["x", "w"], ["y"])]
    return model_of(nodes, [("x", FLOAT, [1, 8])], [("y", FLOAT, [1, 4])], [weights("w", 8, 4)])


def unknown_operator():
    """No runtime has its operator `Frobnicate` of the domain `com.example`."""
    nodes = [helper.make_node("Frobnicate", ["x"], ["y"], domain="com.example")]
    return model_of(nodes, [("x", FLOAT, [1, 8])], [("y", FLOAT, [1, 8])], opsets=(("", 17), ("com.example", 1)))


def colours():
    """pixels: uint8[batch, 32, 32, 3] -> scores: float32[batch, 3]. It says which of COLOURS a picture has most of."""
    nodes = [
        helper.make_node("Cast", ["pixels"], ["numbers"], to=FLOAT),
        helper.make_node("ReduceMean", ["numbers"], ["means"], axes=[1, 2], keepdims=0),
        helper.make_node("MatMul", ["means", "scale"], ["logits"]),
        helper.make_node("Softmax", ["logits"], ["scores"]),
    ]
    scale = numpy_helper.from_array(np.eye(3, dtype=np.float32) / 32, "scale")
    inputs = [("pixels", TensorProto.UINT8, ["batch", 32, 32, 3])]
    return model_of(nodes, inputs, [("scores", FLOAT, ["batch", 3])], [scale])


def save(model, path, *, external=False):
    """Write a model and return its path. With `external`, its larger weights go to NAME.data beside it."""
    path = Path(path)
    path.parent.mkdir(parents=True, exist_ok=True)
    copy = onnx.ModelProto.FromString(model.SerializeToString())  # saving takes external weights out of a model
    onnx.save(copy, path, save_as_external_data=external, location=f"{path.name}.data", size_threshold=256)
    return path


def sample(model, seed=0, **sizes):
    """Return inputs for a model. A named dimension has the size that you give, or else 2."""
    rng = np.random.default_rng(seed)
    arrays = {}
    for tensor in model.graph.input:
        shape = [dim.dim_value or sizes.get(dim.dim_param, 2) for dim in tensor.type.tensor_type.shape.dim]
        dtype = helper.tensor_dtype_to_np_dtype(tensor.type.tensor_type.elem_type)
        arrays[tensor.name] = (rng.normal(size=shape) if dtype.kind == "f" else rng.integers(0, 100, shape)).astype(
            dtype
        )
    return arrays


def reference(model, inputs):
    """Return what native onnxruntime computes, by the outputs' names. `model` is a path or a ModelProto."""
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"
    import onnxruntime

    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    source = model.SerializeToString() if isinstance(model, onnx.ModelProto) else str(model)
    session = onnxruntime.InferenceSession(source, options)
    return dict(zip((output.name for output in session.get_outputs()), session.run(None, inputs), strict=True))


def spots():
    """Like a detector: its one box is the whole picture, and its label the one of COLOURS that it has most of."""
    nodes = [
        helper.make_node("Cast", ["pixels"], ["numbers"], to=FLOAT),
        helper.make_node("ReduceMean", ["numbers"], ["means"], axes=[1, 2], keepdims=0),
        helper.make_node("MatMul", ["means", "scale"], ["logits"]),
        helper.make_node("Softmax", ["logits"], ["shares"]),
        helper.make_node("ReduceMax", ["shares"], ["scores"], axes=[1]),
        helper.make_node("ArgMax", ["shares"], ["labels"], axis=1),
        helper.make_node("MatMul", ["shares", "corners"], ["box"]),
        helper.make_node("Unsqueeze", ["box", "one"], ["boxes"]),
    ]
    constants = [
        numpy_helper.from_array(np.eye(3, dtype=np.float32) / 32, "scale"),
        numpy_helper.from_array(np.array([[0, 0, 1, 1]] * 3, np.float32), "corners"),
        numpy_helper.from_array(np.array([1], np.int64), "one"),
    ]
    outputs = [("scores", FLOAT, ["batch", 1]), ("labels", INT64, ["batch", 1]), ("boxes", FLOAT, ["batch", 1, 4])]
    return model_of(nodes, [("pixels", TensorProto.UINT8, ["batch", "height", "width", 3])], outputs, constants)


def word_counts():
    """Like an embedder: a text's vector counts its unknown words, and then each of COLOURS."""
    nodes = [
        helper.make_node("Gather", ["table", "input_ids"], ["found"]),
        helper.make_node("Cast", ["attention_mask"], ["mask"], to=FLOAT),
        helper.make_node("Unsqueeze", ["mask", "one"], ["row"]),
        helper.make_node("MatMul", ["row", "found"], ["sums"]),
        helper.make_node("Squeeze", ["sums", "one"], ["vectors"]),
    ]
    constants = [
        numpy_helper.from_array(np.eye(4, dtype=np.float32), "table"),
        numpy_helper.from_array(np.array([1], np.int64), "one"),
    ]
    inputs = [(name, INT64, ["batch", "tokens"]) for name in ("input_ids", "attention_mask")]
    return model_of(nodes, inputs, [("vectors", FLOAT, ["batch", 4])], constants)


def ready(task, folder):
    """Write the folder of a ready model for "classify", "detect" or "embed", and return it. All three know COLOURS."""
    model, card = {
        "classify": (colours, {"picture": {"shorter": 32, "crop": 32}, "labels": COLOURS}),
        "detect": (spots, {"picture": {"shorter": 32, "longer": 64}, "labels": COLOURS}),
        "embed": (word_counts, {"max_tokens": 16}),
    }[task]
    folder = save(model(), Path(folder, "model.onnx")).parent
    (folder / "card.json").write_text(json.dumps({"task": task, "title": "Colours", "licence": "Apache-2.0", **card}))
    if task == "embed":
        from tokenizers import Tokenizer, models, pre_tokenizers

        tokenizer = Tokenizer(models.WordPiece({word: id_ for id_, word in enumerate(("?", *COLOURS))}, unk_token="?"))
        tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
        tokenizer.save(str(folder / "tokenizer.json"))
    return folder
