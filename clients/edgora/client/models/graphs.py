"""Read an ONNX file: what it takes and gives, which files it needs, and whether the servers have its operators."""

import mmap
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from hashlib import file_digest, sha256
from itertools import chain
from pathlib import Path, PurePosixPath
from typing import NamedTuple

import onnx
from google.protobuf.message import DecodeError

from edgora.client.files import LocalFile
from edgora.client.models.element_types import lacked_kernels
from edgora.client.models.rows import QUANTISING, follow_rows
from edgora.reading.user_files import read_file
from edgora.wire.errors import Refused
from edgora.wire.tasks.classes import model_digest
from edgora.wire.tasks.models import ELEMENT_TYPES
from edgora.wire.tasks.operators import IR_VERSION, LAST_OPSET, OPERATORS, OPSETS
from edgora.wire.tasks.runtimes import ONNX, RUNTIMES

_NAMED = re.compile(r"(?!none$|unk$|dynamic$)[a-z_].*", re.IGNORECASE)
"""Other words, such as "?" and "None", stand for any length."""
_OTHER_FORMATS = {
    b"version https://git-lfs": ("a pointer of Git LFS", "run `git lfs pull`"),
    b"PK\x03\x04": ("a zip file, as torch and Keras save", "export the model to ONNX"),
    b"GGUF": ("a GGUF file", "export the model to ONNX"),
    b"\x89HDF": ("an HDF5 file", "export the model to ONNX"),
    b"<!DOCTYPE": ("a web page", "download the file itself"),
}


class TensorInfo(NamedTuple):
    """An input or output of a model."""

    name: str
    dtype: str
    """As numpy calls it."""
    shape: tuple[int | str | None, ...] | None
    """An axis has a length; or a name, or None, for any length. None if the rank is open."""
    is_optional: bool = False

    def __str__(self) -> str:
        axes = "..." if self.shape is None else ", ".join("?" if axis is None else str(axis) for axis in self.shape)
        return f"{self.name}: {self.dtype}[{axes}]"


class ModelFile:
    """All that a client needs to know of a model. The weights are not kept in memory."""

    def __init__(self, path: Path) -> None:
        """Raises Refused if the file is no ONNX model, or if its external weights are not there."""
        self._version = _version(path)
        content = read_file(path, RUNTIMES[ONNX].file_bytes, "model")
        model = _parse(path, content)
        graph = model.graph
        self.path, self._graph_sha256 = path, sha256(content).digest()
        self.weights: Mapping[str, Path] = {
            location: _external_path(path, location, size) for location, size in _external_sizes(path, model).items()
        }
        """The files of external weights, by the names that the model gives them, in order."""
        self._weight_versions = list(map(_version, self.weights.values()))
        _check_checksums(path, model)
        self.size = len(content) + sum(file.stat().st_size for file in self.weights.values())
        self.ir_version = model.ir_version
        defaults = {tensor.name for tensor in graph.initializer}
        # Before version 4 of the format, every weight had to be listed as an input.
        inputs = [value for value in graph.input if model.ir_version >= 4 or value.name not in defaults]
        self.inputs = tuple(_info(value)._replace(is_optional=value.name in defaults) for value in inputs)
        self.outputs = tuple(map(_info, graph.output))
        own = {(function.domain, function.name) for function in model.functions}
        used = ((_domain(node.domain), node.op_type) for node in _all_nodes(model))
        self.operators = Counter(operator for operator in used if operator not in own)
        """How often each pair of domain and operator is used."""
        domains = {domain for domain, _ in self.operators}
        opsets = {_domain(opset.domain): opset.version for opset in model.opset_import}
        self.opsets = {domain: version for domain, version in opsets.items() if domain in domains}
        self._rows = "mixed" if any(name in QUANTISING for _, name in self.operators) else follow_rows(graph)
        self._lacked = sorted(set(lacked_kernels(graph, min(max(self.opsets.get("", 0), 0), OPSETS[""]))))

    @cached_property
    def digest(self) -> bytes:
        """What names the model in a runtime variant."""
        return model_digest(self._graph_sha256, map(_digest, self.weights.values()))

    @property
    def takes_batches(self) -> bool:
        """Whether its operators show that joining items along the first axis changes no result."""
        firsts = ((info.shape or (None,))[0] for info in (*self.inputs, *self.outputs) if not info.is_optional)
        return self._rows == "apart" and not any(isinstance(axis, int) for axis in firsts)

    @property
    def mixes_rows(self) -> bool:
        """Whether its operators show that an item's result depends on the rest of its batch."""
        return self._rows == "mixed"

    def has_changed(self) -> bool:
        return (
            _version(self.path) != self._version or list(map(_version, self.weights.values())) != self._weight_versions
        )

    def faults(self) -> list[Refused]:
        """Return each reason why no server could run the model."""
        faults = []
        missing = sorted(f"{d}.{op}".lstrip(".") for d, op in self.operators if op not in OPERATORS.get(d, ()))
        if missing:
            detail = f"{self.path.name} has operators that the runtime lacks: {', '.join(missing)}"
            faults.append(Refused(detail, field="model", fix="export it with the standard operators of ONNX"))
        if self._lacked:
            lacked = ", ".join(f"{operator} of {dtype}" for operator, dtype in self._lacked)
            detail = f"{self.path.name} has operators that the runtime lacks for their type: {lacked}"
            faults.append(Refused(detail, field="model", fix="export it with float32 there"))
        if self.ir_version > IR_VERSION:
            detail = f"{self.path.name} has version {self.ir_version} of ONNX's format; the runtime reads {IR_VERSION}"
            faults.append(Refused(detail, field="model", fix=f"save it with ir_version = {IR_VERSION} or lower"))
        for domain, version in self.opsets.items():
            if version > OPSETS.get(domain, version):
                detail = f"{self.path.name} has opset {version} of {domain or 'ai.onnx'}; the runtime's newest is {OPSETS[domain]}"
                faults.append(Refused(detail, field="model", fix=f"export it with opset {OPSETS[domain]} or lower"))
        for name, last in LAST_OPSET.items():
            if ("", name) in self.operators and self.opsets.get("", 0) > last:
                detail = f"{self.path.name} has {name} of opset {self.opsets['']}; the runtime has it up to {last}"
                faults.append(Refused(detail, field="model", fix=f"export it with opset {last} or lower"))
        kinds = [kind.name for kind in ELEMENT_TYPES.values()]
        for info in (*self.inputs, *self.outputs):
            if info.dtype not in kinds:
                detail = f"{info.name!r} of {self.path.name} is of type {info.dtype}, which cannot be sent"
                has_zipmap = ("ai.onnx.ml", "ZipMap") in self.operators
                how = "options={'zipmap': False}" if has_zipmap else f"tensors of {', '.join(kinds)}"
                faults.append(Refused(detail, field="model", fix=f"export it with {how}"))
        return faults


def external_files(path: Path) -> Sequence[str]:
    """Return the names of a model's external weights, which need not be there. Raises Refused."""
    return list(_external_sizes(path, _parse(path, read_file(path, RUNTIMES[ONNX].file_bytes, "model"))))


def without_zipmap(path: Path) -> bytes | None:
    """Return a classifier of skl2onnx with its probabilities as an array, as `zipmap=False` gives them. None for other files.

    The output takes the array's name, so that code which expects dicts by label fails, and reads no wrong column.
    """
    may_have_it = False
    with (
        suppress(OSError, ValueError),
        path.open("rb") as file,
        mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as view,
    ):
        may_have_it = view.find(b"ZipMap") >= 0
    if not may_have_it:
        return None
    model = _parse(path, read_file(path, RUNTIMES[ONNX].file_bytes, "model"))
    graph, outputs = model.graph, {value.name: value for value in model.graph.output}
    last = outputs.keys() - {name for node in graph.node for name in node.input}
    zips = [node for node in graph.node if node.op_type == "ZipMap" and len(node.input) == len(node.output) == 1]
    if not zips or any(n.output[0] not in last or n.input[0] in outputs for n in zips) or _external_places(model):
        return None
    for node in zips:
        shape = [None, sum(len(labels.ints) + len(labels.strings) for labels in node.attribute)]
        outputs[node.output[0]].CopyFrom(
            onnx.helper.make_tensor_value_info(node.input[0], onnx.TensorProto.FLOAT, shape)
        )
        graph.node.remove(node)
    return model.SerializeToString(deterministic=True)


def _version(path: Path) -> bytes | None:
    try:
        return LocalFile.open(path).stamp
    except Refused:
        return None


def _parse(path: Path, content: bytes) -> onnx.ModelProto:
    for start, (what, fix) in _OTHER_FORMATS.items():
        if content.startswith(start):
            raise Refused(f"{path} is {what}, not an ONNX model", field="model", fix=fix)
    if content[8:10] == b'{"':
        raise Refused(f"{path} has weights as safetensors, not an ONNX model", field="model", fix="name its folder")
    try:
        model = onnx.ModelProto.FromString(content)
    except DecodeError, UnicodeDecodeError:
        model = onnx.ModelProto()
    if not (model.ir_version and model.graph.output and model.opset_import):
        raise Refused(
            f"{path} is not an ONNX model, or not all of one", field="model", fix="export or download it again"
        )
    return model


def _domain(domain: str) -> str:
    return "" if domain == "ai.onnx" else domain


def _info(value: onnx.ValueInfoProto) -> TensorInfo:
    kind = value.type.WhichOneof("value") or "unknown"
    if kind != "tensor_type":
        return TensorInfo(value.name, kind.removesuffix("_type"), None)
    tensor = value.type.tensor_type
    if tensor.elem_type in ELEMENT_TYPES:
        dtype = ELEMENT_TYPES[tensor.elem_type].name
    else:
        names = {number: name.lower() for name, number in onnx.TensorProto.DataType.items()}
        dtype = names.get(tensor.elem_type, "unknown")
    return TensorInfo(value.name, dtype, tuple(map(_axis, tensor.shape.dim)) if tensor.HasField("shape") else None)


def _axis(dim: onnx.TensorShapeProto.Dimension) -> int | str | None:
    if dim.HasField("dim_value"):
        return dim.dim_value if dim.dim_value >= 0 else None
    name: object = dim.dim_param  # protobuf gives bytes for what is not UTF-8
    return name if isinstance(name, str) and _NAMED.fullmatch(name) else None


def _all_nodes(model: onnx.ModelProto) -> Iterator[onnx.NodeProto]:
    """Also those in the bodies of loops, branches and functions."""
    waiting = [*model.graph.node, *(node for function in model.functions for node in function.node)]
    while waiting:
        yield (node := waiting.pop())
        waiting += (inner for graph in _subgraphs(node) for inner in graph.node)


def _subgraphs(node: onnx.NodeProto) -> Iterable[onnx.GraphProto]:
    return (graph for attribute in node.attribute for graph in (attribute.g, *attribute.graphs))


def _external_places(model: onnx.ModelProto) -> list[dict[str, str]]:
    nodes = list(_all_nodes(model))
    graphs = (model.graph, *(graph for node in nodes for graph in _subgraphs(node)))
    attributes = [attribute for node in nodes for attribute in node.attribute]
    sparse = chain(
        (tensor for graph in graphs for tensor in graph.sparse_initializer),
        (tensor for attribute in attributes for tensor in (attribute.sparse_tensor, *attribute.sparse_tensors)),
    )
    tensors = chain(
        (tensor for graph in graphs for tensor in graph.initializer),
        (tensor for attribute in attributes for tensor in (attribute.t, *attribute.tensors)),
        (part for tensor in sparse for part in (tensor.values, tensor.indices)),
    )
    external = (tensor for tensor in tensors if tensor.data_location == onnx.TensorProto.EXTERNAL)
    return [{entry.key: entry.value for entry in tensor.external_data} for tensor in external]


def _external_sizes(path: Path, model: onnx.ModelProto) -> dict[str, int]:
    """Return the least size of each file of external weights, in the order of their names."""
    sizes: dict[str, int] = {}
    for place in _external_places(model):
        name = PurePosixPath(place.get("location", ""))
        if name.is_absolute() or ".." in name.parts or not name.parts or "\0" in str(name):
            raise _outside(path, str(name))
        end = sum(int(place[key]) for key in ("offset", "length") if place.get(key, "").isdecimal())
        sizes[str(name)] = max(end, sizes.get(str(name), 0))
    return dict(sorted(sizes.items()))


def _check_checksums(path: Path, model: onnx.ModelProto) -> None:
    """By ONNX's standard, a checksum is the SHA-1 of the whole file."""
    for name, stated in {(one["location"], one["checksum"]) for one in _external_places(model) if one.get("checksum")}:
        if _digest(path.parent / name, "sha1").hex() != stated.lower():
            detail = f"{path.parent / name} does not have the checksum {stated:.40} that {path.name} states"
            raise Refused(detail, field="model", fix="copy or download both again")


def _external_path(model: Path, location: str, size: int) -> Path:
    path = model.parent / location
    if not path.is_file():
        detail = f"{model.name} keeps its weights in {location}, and {path} is missing"
        raise Refused(detail, field="model", fix="copy it beside the model")
    if not any(map(path.resolve().is_relative_to, _own_folders(model))):
        raise _outside(model, location)
    if (has := path.stat().st_size) < size:
        detail = f"{path} has {has:,} bytes, and {model.name} needs {size:,}"
        raise Refused(detail, field="model", fix="copy or download it again")
    return path


def _own_folders(model: Path) -> Iterator[Path]:
    """In the cache of Hugging Face each file is a link, to the blobs of its repository or to those of the whole cache."""
    yield (folder := model.parent.resolve())
    yield model.resolve().parent
    for parent in folder.parents:
        if parent.name == "snapshots" and parent.parent.name.startswith("models--"):
            yield from (parent.parent / "blobs", parent.parent.parent / "blobs")


def _outside(model: Path, location: str) -> Refused:
    """Otherwise somebody else's model could make its user upload any of their files."""
    detail = f"{model.name} names weights outside its folder: {location!r}"
    return Refused(detail, field="model", fix="save the model with its weights beside it")


def _digest(path: Path, algorithm: str = "sha256") -> bytes:
    try:
        with path.open("rb") as file:
            return file_digest(file, algorithm).digest()
    except OSError as error:
        raise Refused(f"{path}: {error.strerror}", field="model") from None
