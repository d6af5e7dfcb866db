"""A kernel's file formats, example inputs and check: as its manifest says, or as its folder's `__init__.py` defines."""

from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

from edgora.kernels import Manifest, pictures
from edgora.kernels.checking import Values
from edgora.kernels.formats import Input, fields_from_json, fields_to_json
from edgora.wire.errors import Refused


def input_files(folder: Path) -> list[Path]:
    """Return the files in a task type's folder `inputs`, which simulated devices send."""
    return sorted(file for file in (folder / "inputs").glob("[!.]*") if file.is_file())


class KernelFolder:
    """What the platform does with a kernel. `code` is the folder's module, which may replace each of these functions."""

    def __init__(self, path: Path, manifest: Manifest, code: object) -> None:
        self.path, self.manifest = path, manifest
        suffix, to_file, from_file = _result_format(manifest)
        self.suffix: str = getattr(code, "SUFFIX", suffix)
        self.to_file: Callable[[bytes], bytes] = getattr(code, "to_file", to_file)
        self.from_file: Callable[[bytes], bytes] = getattr(code, "from_file", from_file)
        self.read_input: Callable[[Manifest, bytes, Mapping[str, int]], Input] = getattr(
            code, "read_input", _read_input
        )
        self.demo_input: Callable[[Manifest, int], Input] = getattr(code, "demo_input", self._demo_input)
        self.check: Callable[[Values, bytes, bytes], bool] | None = getattr(code, "check", None)

    def _demo_input(self, manifest: Manifest, seed: int) -> Input:
        seeds = {
            one.name: one.least + seed % ((256**one.size - 1 if one.most is None else one.most) + 1 - one.least)
            for one in manifest.arguments
            if one.name == "seed"
        }
        options = {**seeds, **dict(manifest.example)}
        if files := input_files(self.path):
            if manifest.file == "nothing":
                raise Refused(f"{manifest.name} would not read {files[0]}", fix='change "file" in its manifest')
            return self.read_input(manifest, files[seed % len(files)].read_bytes(), options)
        if manifest.file == "picture":
            return pictures.raster_input(manifest, pictures.demo_picture(seed), options)
        if manifest.file in {"octets", "json"}:
            raise Refused(f"{manifest.name} takes a file", fix=f"put examples into {self.path / 'inputs'}")
        return self.read_input(manifest, b"", options)


def _read_input(manifest: Manifest, file: bytes, options: Mapping[str, int]) -> Input:
    if manifest.file == "picture":
        return pictures.read_input(manifest, file, options)
    return manifest.pack(options), b"" if manifest.file == "nothing" else file


def _result_format(manifest: Manifest) -> tuple[str, Callable[[bytes], bytes], Callable[[bytes], bytes]]:
    """Return the suffix of a result's file, and the conversions of an output to that file and back."""
    if manifest.fields:
        return ".json", partial(fields_to_json, manifest.fields), partial(fields_from_json, manifest.fields)
    if manifest.file == "picture":
        return pictures.SUFFIX, pictures.to_file, pictures.from_file
    return ".bin", bytes, bytes
