"""Writes the files of a result into a folder. Their names come from a server, so none is trusted."""

import os
import secrets
from collections.abc import Collection, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path, PureWindowsPath

from edgora.foundation.fsync import write_atomically
from edgora.wire.errors import Refused

_BLOCK_BYTES = 2**20


def save_files(folder: str | os.PathLike[str], files: Mapping[str, bytes]) -> list[Path]:
    """Write `files`, by relative name, below `folder`, and return their paths. Files of the same name are replaced.

    All names are checked before anything is written. Raises Refused for a name that leads out of the folder, through a
    link, or into something hidden that exists already, such as `.git`.
    """
    root = Path(folder)
    try:
        targets = [checked_path(root, name, files) for name in files]
        root.mkdir(parents=True, exist_ok=True)
        for target, content in zip(targets, files.values(), strict=True):
            target.parent.mkdir(parents=True, exist_ok=True)
            replace_file(target, content)
    except OSError as error:
        detail = f"{str(error.filename or root)!r} cannot be written: {error.strerror}"
        raise Refused(
            detail, field="out_dir", fix="name a folder that you can write to, with enough disk space"
        ) from None
    return targets


def checked_path(
    root: Path, name: str, files: Collection[str] = (), *, allows_hidden: bool = False, is_folder: bool = False
) -> Path:
    """Return the path of a name below `root`. `files` are the names that are saved with it. Raises Refused."""

    def refusal(reason: str, fix: str | None = None) -> Refused:
        return Refused(f"the result's file {name!r} is not written: {reason}", field="out_dir", fix=fix)

    parts = name.split("/")
    if any(map(is_unsafe, parts)):
        raise refusal("its name is not a plain relative path")
    path = root
    for depth, part in enumerate(parts, 1):
        path, is_last = path / part, depth == len(parts)
        if not is_last and "/".join(parts[:depth]) in files:
            raise refusal("the result has a file where its folder should be")
        has_right_kind = path.is_file() if is_last and not is_folder else path.is_dir()
        is_protected = path.is_symlink() or (part.startswith(".") and not allows_hidden)
        if os.path.lexists(path) and (is_protected or not has_right_kind):
            raise refusal(f"{str(path)!r} is in the way", "remove it, or name an empty folder")
    return path


def is_unsafe(part: str) -> bool:
    if part in {"", ".", ".."} or "\\" in part or any(mark < " " or "\x7f" <= mark < "\xa0" for mark in part):
        return True
    # Windows reads a colon as a drive or a stream, drops dots and blanks at the end, and has devices such as NUL.
    return os.name == "nt" and (":" in part or part[-1] in ". " or PureWindowsPath(part).is_reserved())


def replace_file(target: Path, content: bytes) -> None:
    """Put a new file in the place of an old one. It is never half written, and a hard link keeps the old content."""
    write_atomically(target, content, mode=_mode(target), flush=False)


def update_file(target: Path, content: bytes) -> None:
    """Change a file where it lies, so that a program which has it open does not go on writing into a deleted one."""
    if is_start_of(target, content):
        with target.open("ab") as log:
            log.write(memoryview(content)[log.tell() :])
        return
    with target.open("r+b") as file:
        draft = target.with_name(f".edgora-{secrets.token_hex(8)}")
        write_atomically(draft, content, mode=_mode(target), flush=False)  # it survives a kill below
        try:
            file.write(content)
            file.truncate()
        except BaseException:
            with suppress(OSError):
                file.close()  # Windows replaces no open file
            draft.replace(target)
            raise
    draft.unlink()


def has_content(path: Path, content: bytes) -> bool:
    return path.is_file() and path.stat().st_size == len(content) and is_start_of(path, content)


def is_start_of(path: Path, content: bytes) -> bool:
    with path.open("rb") as file:
        blocks = enumerate(iter(partial(file.read, _BLOCK_BYTES), b""))
        return all(content.startswith(block, number * _BLOCK_BYTES) for number, block in blocks)


def _mode(path: Path) -> int | None:
    return path.stat().st_mode & 0o777 if path.exists() else None
