"""From photos and texts to the inputs of a ready model, and from its outputs to labels, boxes and vectors."""

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import copy
from io import BytesIO
from typing import Any

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageOps

from edgora.client.models import require_libraries
from edgora.client.models.arrays import Arrays
from edgora.client.models.calls import Caller
from edgora.client.models.cards import DEFAULTS, GRAPH, TOKENIZER, Purpose, cache_folder, cached_folder, read_card
from edgora.client.models.fitting import fitted
from edgora.client.models.results import Box, Found, Label, ModelSource, Outputs, Photo, Where
from edgora.client.models.sources import ready_folder, version_of
from edgora.kernels.images import MAX_TILED_SAMPLES, Raster
from edgora.reading.user_files import read_file
from edgora.wire.errors import Refused
from edgora.wire.units import Wei

_OUTPUTS = {"classify": {"scores"}, "detect": {"scores", "labels", "boxes"}, "embed": {"vectors"}}
_BATCH_TOKENS = 2048
"""For MiniLM, half a second natively: long beside what the ledger adds, and short enough to keep all servers busy."""
_CHARACTERS_PER_TOKEN = 256
"""No more of a text is read for each token that the model takes."""
_KEPT_MODELS = 16


class Vectors(np.ndarray[Any, np.dtype[np.float32]]):
    """A numpy array that also says where it was computed, and for how much. Arithmetic on it gives plain arrays."""

    runtime: Where | None = None
    """None if there were no texts."""
    cost: Wei = Wei(0)
    """In wei, without settlement fees."""
    tokens: int = 0
    """Of all texts, as far as the model read them."""
    truncated: tuple[int, ...] = ()
    """The numbers of the texts that `truncate=True` has cut."""

    def __array_wrap__(self, array: Any, context: Any = None, return_scalar: bool = False, /) -> Any:
        return array[()] if return_scalar else array.view(np.ndarray)

    def __getitem__(self, key: Any) -> Any:
        return self.view(np.ndarray)[key]


class Ready:
    """A ready model. Every method raises Refused."""

    def __init__(self, task: Purpose, source: ModelSource | None, options: Mapping[str, Any]) -> None:
        self._source, self._version = source, source and version_of(source)
        folder = ready_folder(DEFAULTS[task].name if source is None else source, progress=options.get("progress"))
        self._folder, self.card = folder, read_card(folder)
        if self.card.task != task:
            raise Refused(f"{self.card.title} is a model for {self.card.task}, not for {task}", field="model")
        is_default = folder in map(cached_folder, DEFAULTS)
        self.caller = Caller(folder / GRAPH, **{"public": is_default, **options})
        self.caller.name = self.card.title
        if missing := sorted(_OUTPUTS[task] - {info.name for info in self.caller.file.outputs}):
            raise Refused(f"{folder / GRAPH} has no output {missing[0]!r}, which {task} needs", field="model")
        if task == "embed":
            require_libraries()
            from tokenizers import Tokenizer

            try:
                self._tokenizer = Tokenizer.from_file(str(folder / TOKENIZER))
            except Exception as error:  # tokenizers raises nothing more specific
                raise Refused(f"{folder / TOKENIZER}: {error}", field="model") from None
            self._tokenizer.no_padding()
            self._tokenizer.enable_truncation(self.card.max_tokens, direction=self.card.truncation_side)

    def has_changed(self) -> bool:
        is_saved_anew = self._version != (self._source and version_of(self._source))
        return is_saved_anew or self.caller.file.has_changed() or read_card(self._folder) != self.card

    def pixels(self, photo: Photo) -> tuple[Arrays, tuple[int, int]]:
        """Return the model's input, and the photo's width and height."""
        assert self.card.picture is not None
        image = open_photo(photo)
        return {"pixels": np.asarray(fitted(image, self.card.picture))[None]}, image.size

    def labels(self, outputs: Outputs, top: int) -> Found[Label]:
        scores = outputs["scores"][0]
        best = np.argsort(-scores, kind="stable")[:top]
        return Found((Label(self._label(number), float(scores[number])) for number in best), outputs)

    def boxes(self, outputs: Outputs, threshold: float, size: tuple[int, int]) -> Found[Box]:
        scores, labels, corners = (outputs[name][0] for name in ("scores", "labels", "boxes"))
        found = (
            Box(self._label(labels[n]), float(scores[n]), *(round(edge) for edge in corners[n] * (*size, *size)))
            for n in np.argsort(-scores, kind="stable")
            if scores[n] >= threshold
        )
        return Found(found, outputs)

    def batches(
        self,
        texts: str | Iterable[str],
        *,
        prompt: str | None = None,
        prompt_name: str | None = None,
        truncate: bool | None = None,
    ) -> "Batches":
        """See `Client.embed`."""
        if truncate not in (None, True, False):
            raise Refused(f"truncate is {truncate!r}", field="truncate", fix="give True or False")
        if isinstance(texts, bytes | os.PathLike | Mapping) or not isinstance(texts, Iterable):
            raise Refused(f"the texts are a {type(texts).__name__}", field="texts", fix="give a str, or a list of them")
        prompt = self._prompt(prompt, prompt_name)
        read = [self._tokens(n, prompt, text) for n, text in enumerate([texts] if isinstance(texts, str) else texts)]
        if (cut := tuple(number for number, (_, too_long) in enumerate(read) if too_long)) and not truncate:
            raise self._too_long(cut, read[cut[0]][1])
        (shape,) = (info.shape for info in self.caller.file.outputs if info.name == "vectors")
        size = shape[-1] if shape and isinstance(shape[-1], int) else 0
        file = self.caller.file
        # A converted network is one that sentence-transformers runs in batches too, unless it was quantised since.
        is_converted = bool(self.card.source) or self._folder.parent == cache_folder()
        most = _BATCH_TOKENS if file.takes_batches or (is_converted and not file.mixes_rows) else 0
        return Batches([tokens for tokens, _ in read], size, cut, most, is_one=isinstance(texts, str))

    def _too_long(self, numbers: Sequence[int], first: str) -> Refused:
        size = f"{len(first):,} characters"
        if len(first) <= _CHARACTERS_PER_TOKEN * self.card.max_tokens:
            counter = copy(self._tokenizer)  # other threads may be using ours
            counter.no_truncation()
            size = f"{len(counter.encode(first.encode(errors='replace').decode())):,} tokens"
        detail = (
            f"text {numbers[0]:,} (counted from 0) has {size}; {self.card.title} reads {self.card.max_tokens:,} tokens"
        )
        if len(numbers) > 1:
            detail += f", and {len(numbers):,} texts are too long"
        return Refused(detail, field="truncate", fix="split long texts, or give truncate=True to cut them")

    def _prompt(self, prompt: object, name: str | None) -> str:
        card = self.card
        if name is not None and prompt is not None:
            raise Refused("both prompt and prompt_name are given", field="prompt", fix="leave one out")
        if name is not None and name not in card.prompts:
            fix = f"name one of {', '.join(card.prompts)}" if card.prompts else "it has none; give the text as `prompt`"
            raise Refused(f"{card.title} has no prompt {name!r:.80}", field="prompt_name", fix=fix)
        if prompt is None:
            prompt = card.prompt if name is None else card.prompts[name]
        if not isinstance(prompt, str):
            raise Refused(f"the prompt is a {type(prompt).__name__}", field="prompt", fix="give a str")
        if prompt and not card.include_prompt:
            detail = f"{card.title} has include_prompt = false, which Edgora cannot follow"
            raise Refused(detail, field="prompt", fix='give prompt="", or pool the states of `edge.model` yourself')
        return prompt

    def _tokens(self, number: int, prompt: str, text: object) -> tuple[NDArray[np.int32], str]:
        """Return the tokens that the model reads, and the whole text with its prompt if that is too long."""
        if not isinstance(text, str):
            raise Refused(f"text {number:,} is the {type(text).__name__} {text!r:.40}", field="texts", fix="give str")
        whole, most = prompt + text, _CHARACTERS_PER_TOKEN * self.card.max_tokens
        kept = whole[-most:] if self.card.truncation_side == "left" else whole[:most]
        encoding = self._tokenizer.encode(kept.encode(errors="replace").decode())
        return np.array(encoding.ids, np.int32), whole if len(whole) > most or encoding.overflowing else ""

    def _label(self, number: int) -> str:
        return self.card.labels[number] if 0 <= number < len(self.card.labels) else str(number)


class Batches:
    """Texts of similar length share a batch, so that little of it is padding. Longest first, so that the end is quick."""

    def __init__(
        self,
        tokens: Sequence[NDArray[np.int32]],
        size: int,
        truncated: tuple[int, ...],
        batch_tokens: int,
        *,
        is_one: bool,
    ) -> None:
        self._truncated = truncated
        self._tokens, self._size, self._is_one = tokens, size, is_one
        self._order = sorted(range(len(tokens)), key=lambda number: -len(tokens[number]))
        self._batches: list[list[int]] = []
        start = 0
        while start < len(tokens):
            count = max(1, batch_tokens // max(1, len(tokens[self._order[start]])))
            self._batches.append(self._order[start : start + count])
            start += count

    def __len__(self) -> int:
        return len(self._batches)

    def __iter__(self) -> Iterator[Arrays]:
        for batch in self._batches:
            ids, mask = np.zeros((2, len(batch), max(1, len(self._tokens[batch[0]]))), np.int64)
            for row, number in enumerate(batch):
                tokens = self._tokens[number]
                ids[row, : len(tokens)], mask[row, : len(tokens)] = tokens, 1
            yield {"input_ids": ids, "attention_mask": mask}

    def vectors(self, parts: Sequence[NDArray[np.float32]], runtime: Where | None, cost: int) -> Vectors:
        """Return the vectors in the texts' order, given those of each batch."""
        rows = np.empty((len(self._order), parts[0].shape[-1] if parts else self._size), np.float32)
        for batch, part in zip(self._batches, parts, strict=True):
            rows[batch] = part
        vectors = (rows[0] if self._is_one else rows).view(Vectors)
        vectors.runtime, vectors.cost, vectors.tokens = runtime, Wei(cost), sum(map(len, self._tokens))
        vectors.truncated = self._truncated
        return vectors


class ReadyModels:
    """A client's ready models, so that each is read once."""

    def __init__(self, kept: dict[str, Ready]) -> None:
        self._kept = kept

    def get(self, task: Purpose, source: ModelSource | None, options: Mapping[str, Any]) -> Ready:
        key = repr((task, source, sorted(pair for pair in options.items() if pair[0] != "progress")))
        ready = self._kept.get(key)
        if ready is None or ready.has_changed():
            if len(self._kept) >= _KEPT_MODELS:
                self._kept.clear()
            ready = self._kept[key] = Ready(task, source, options)
        return ready


def open_photo(photo: Photo) -> Image.Image:
    """Return a photo upright and in RGB, with what is transparent on white. Raises Refused."""
    if isinstance(photo, np.ndarray):
        if photo.dtype != np.uint8 or not photo.size or photo.ndim < 2 or photo.shape[2:] not in {(), (3,), (4,)}:
            detail = f"the photo is an array of {photo.dtype.name}{list(photo.shape)}"
            raise Refused(detail, field="photo", fix="give uint8[height, width, 3]")
        photo = Image.fromarray(photo)
    if isinstance(photo, Image.Image):
        image = ImageOps.exif_transpose(photo)
        if not min(image.size):
            raise Refused("the photo has no pixels", field="photo")
        if image.mode == "RGB" and not image.has_transparency_data:
            return image
        file = BytesIO()  # so that every mode is treated as in a file
        (image.convert("RGBA") if image.has_transparency_data else image).save(file, "TIFF")
        photo = file.getvalue()
    name = "the photo"
    if isinstance(photo, str | os.PathLike):
        name, photo = os.fspath(photo), read_file(photo, 2 * MAX_TILED_SAMPLES, "photo")
    if not isinstance(photo, bytes | bytearray | memoryview):
        fix = "give one path, a file's content, a Pillow image or an array"
        raise Refused(f"the photo is a {type(photo).__name__}", field="photo", fix=fix)
    try:
        raster = Raster.from_file(bytes(photo), MAX_TILED_SAMPLES)
    except Refused as error:
        raise type(error)(f"{name}: {error.detail}", field="photo", fix=error.fix) from None
    return Image.frombytes(
        "L" if raster.channels == 1 else "RGB", (raster.width, raster.height), raster.samples
    ).convert("RGB")


def check_top(top: object) -> None:
    if not isinstance(top, int) or top < 1:
        raise Refused(f"top is {top!r}; 1 or more labels can be given", field="top")


def check_threshold(threshold: object) -> None:
    if not isinstance(threshold, int | float) or not 0 <= threshold <= 1:
        raise Refused(f"the threshold is {threshold!r}; scores are from 0 to 1", field="threshold")
