"""Writes the files of a result into a folder. Their names come from a server, so none is trusted."""

import os
import secrets
from collections.abc import Mapping
from pathlib import Path, PureWindowsPath

from edgora.wire.errors import Refused

__all__ = ["save_files"]


def save_files(folder: str | os.PathLike[str], files: Mapping[str, bytes]) -> list[Path]:
    """Write `files`, by relative name, below `folder`, and return their paths. Files of the same name are replaced.

    All names are checked before anything is written. Raises Refused for a name that leads out of the folder, through a
    link, or into something hidden that exists already, such as `.git`.
    """
    root = Path(folder)
    try:
        targets = [_checked_path(root, name, files) for name in files]
        root.mkdir(parents=True, exist_ok=True)
        for target, content in zip(targets, files.values(), strict=True):
            target.parent.mkdir(parents=True, exist_ok=True)
            _replace(target, content)
    except OSError as error:
        detail = f"{str(error.filename or root)!r} cannot be written: {error.strerror}"
        raise Refused(
            detail, field="out_dir", fix="name a folder that you can write to, with enough disk space"
        ) from None
    return targets


def _checked_path(root: Path, name: str, files: Mapping[str, bytes]) -> Path:
    def refusal(reason: str, fix: str | None = None) -> Refused:
        return Refused(f"the result's file {name!r} is not written: {reason}", field="out_dir", fix=fix)

    parts = name.split("/")
    if any(map(_is_unsafe, parts)):
        raise refusal("its name is not a plain relative path")
    path = root
    for depth, part in enumerate(parts, 1):
        path, is_last = path / part, depth == len(parts)
        if not is_last and "/".join(parts[:depth]) in files:
            raise refusal("the result has a file where its folder should be")
        if os.path.lexists(path) and (path.is_symlink() or part.startswith(".") or path.is_dir() == is_last):
            raise refusal(f"{str(path)!r} is in the way", "remove it, or name an empty folder")
    return path


def _is_unsafe(part: str) -> bool:
    if part in {"", ".", ".."} or "\\" in part or any(mark < " " or "\x7f" <= mark < "\xa0" for mark in part):
        return True
    # Windows reads a colon as a drive or a stream, drops dots and blanks at the end, and has devices such as NUL.
    return os.name == "nt" and (":" in part or part[-1] in ". " or PureWindowsPath(part).is_reserved())


def _replace(target: Path, content: bytes) -> None:
    """A file is never half written, and another name of the old one (a hard link) keeps the old content."""
    draft = target.with_name(f".edgora-{secrets.token_hex(8)}")
    try:
        with draft.open("xb") as file:
            file.write(content)
        draft.replace(target)
    finally:
        draft.unlink(missing_ok=True)
