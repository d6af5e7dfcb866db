"""How transformers and timm prepare a photo for a model, and what they call its classes."""

import re
from typing import Any, Literal, NamedTuple

import msgspec
import numpy as np

from edgora.client.models.cards import Picture
from edgora.client.models.convert.graph import Config
from edgora.client.models.convert.saved import Saved
from edgora.foundation.decoding import prepared

_FILE = "preprocessor_config.json"
_KNOWN = (
    "image_processor_type feature_extractor_type processor_class size resample do_rescale rescale_factor do_normalize "
    "image_mean image_std do_convert_rgb device return_tensors disable_grouping"
)
_ONLY = {"do_resize": True, "data_format": "channels_first", "use_square_size": False}
_FILTERS: dict[object, Literal["bilinear", "bicubic"]] = {
    2: "bilinear",
    3: "bicubic",
    "bilinear": "bilinear",
    "bicubic": "bicubic",
}
_HALVES = {"image_mean": 0.5, "image_std": 0.5, "do_center_crop": False}
_PROCESSORS: dict[str, dict[str, Any]] = {
    "convnext": {**_HALVES, "size": 384, "resample": 3, "crop_pct": 0.875},
    "vit": {**_HALVES, "size": 224, "resample": 2, "default_to_square": True},
    **{name: {"default_to_square": True} for name in ("deit", "beit")},
    **{name: {} for name in ("bit", "clip", "mobilenetv1", "mobilenetv2")},
}
"""Those that only scale, crop and normalise, with transformers' defaults. What has no default here must be stated."""
_SQUEEZED_FROM = 384
_DETECTED = {"shortest_edge": 480, "longest_edge": 800}
"""The smallest size that DETR was trained on. It takes a third of the time of 800, at which its makers evaluate."""


class PictureSettings(NamedTuple):
    picture: Picture
    normalising: Config
    """`image_mean` and `image_std`, for values from 0 to 1."""


def classifier_settings(saved: Saved, config: Config) -> PictureSettings:
    if "pretrained_cfg" in config:
        return _of_timm(saved, config["pretrained_cfg"])
    stated = saved.json(_FILE)
    named = stated.get("image_processor_type") or stated.get("feature_extractor_type") or config["architectures"][0]
    kind = re.sub(r"(ImageProcessor|FeatureExtractor|ForImage).*", "", named).lower()
    kind = {"resnet": "convnext", "regnet": "convnext", "swin": "vit"}.get(kind, kind)
    if kind not in _PROCESSORS:
        raise saved.not_understood(_FILE, "image_processor_type", named)
    own = "crop_pct" if kind == "convnext" else "do_center_crop crop_size do_reduce_labels reduce_labels"
    only = _ONLY | {"do_center_crop": False, "do_pad": False}
    given = _PROCESSORS[kind] | saved.settings(_FILE, f"{_KNOWN} default_to_square {own}", only)
    side, squeezes = _side(saved, given, "size", is_square=given.get("default_to_square", False))
    if kind == "convnext":
        squeezes |= side >= _SQUEEZED_FROM
        side, crop = side if squeezes else int(side / given["crop_pct"]), side
    elif given["do_center_crop"]:
        crop, _ = _side(saved, given, "crop_size", is_square=True)
    elif squeezes:
        crop = side
    else:
        raise saved.not_understood(_FILE, "do_center_crop", False)
    picture = _picture(saved, _FILE, given["resample"], shorter=side, crop=crop, squeeze=squeezes)
    return PictureSettings(picture, _normalising(given))


def detector_settings(saved: Saved) -> PictureSettings:
    known = f"{_KNOWN} format max_size do_pad do_convert_annotations"
    given = saved.settings(_FILE, known, _ONLY | {"default_to_square": False})
    size = given.get("size", 800)
    if isinstance(size, int):
        size = {"shortest_edge": size, "longest_edge": given.get("max_size", 1333)}
    if size == {"shortest_edge": 800, "longest_edge": 1333}:
        size = _DETECTED
    if size.keys() == _DETECTED.keys():
        fit = {"shorter": size["shortest_edge"], "longer": size["longest_edge"]}
    else:
        fit = dict(zip(("shorter", "squeeze"), _side(saved, given, "size", is_square=False), strict=True))
    return PictureSettings(_picture(saved, _FILE, given.get("resample", 2), **fit), _normalising(given))


def labels_of(config: Config) -> list[str]:
    """transformers leaves out the names that it has made up. Only ImageNet's commas are known to separate synonyms."""
    names = config.get("id2label") or {str(n): name for n, name in enumerate(config.get("label_names", ()))}
    count = max(map(int, names)) + 1 if names else config.get("num_labels") or config.get("num_classes", 2)
    labels = [str(names.get(str(number), "" if names else f"LABEL_{number}")) for number in range(count)]
    is_imagenet = count in {1000, 1001} and labels[-1000] == "tench, Tinca tinca"
    return [label.partition(",")[0] for label in labels] if is_imagenet else labels


def _of_timm(saved: Saved, given: Config) -> PictureSettings:
    (channels, side, width), mode = given["input_size"], given.get("crop_mode", "center")
    for key, is_followed in (
        ("input_size", (channels, side) == (3, width)),
        ("crop_mode", mode in {"center", "squash"}),
    ):
        if not is_followed:
            raise saved.not_understood("config.json", key, given[key])
    fit = {"shorter": int(side / given.get("crop_pct", 0.875)), "crop": side, "squeeze": mode == "squash"}
    picture = _picture(saved, "config.json", given["interpolation"], **fit, margin="even")
    return PictureSettings(picture, {"image_mean": given["mean"], "image_std": given["std"]})


def _side(saved: Saved, given: Config, key: str, *, is_square: bool) -> tuple[int, bool]:
    """Return a size, and whether it is that of both sides."""
    match given[key]:
        case int(side):
            return side, is_square
        case {"shortest_edge": int(side), **rest} if not any(rest.values()):
            return side, False
        case {"height": int(side), "width": width} if side == width:
            return side, True
    raise saved.not_understood(_FILE, key, given[key])


def _picture(saved: Saved, file: str, resample: object, **fit: Any) -> Picture:
    if resample not in _FILTERS:
        raise saved.not_understood(file, "resample", resample)
    if fit.get("crop", 0) > fit["shorter"]:  # the libraries pad it with black
        raise saved.not_understood(file, "a crop beyond the scaled photo", fit["crop"])
    return msgspec.convert({**fit, "resample": _FILTERS[resample]}, prepared(Picture))


def _normalising(given: Config) -> Config:
    scale = 255 * (given.get("rescale_factor", 1 / 255) if given.get("do_rescale", True) else 1)
    mean, deviation = (given["image_mean"], given["image_std"]) if given.get("do_normalize", True) else (0, 1)
    return {"image_mean": np.broadcast_to(mean, 3) / scale, "image_std": np.broadcast_to(deviation, 3) / scale}
