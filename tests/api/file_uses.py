"""The ways in which a function can use a file. Each takes a path and a line of text."""

import gzip
import os
import shutil
import sqlite3
import zipfile
from contextlib import closing
from functools import partial
from itertools import product
from pathlib import Path


def by_mode(mode, path, text):
    with Path(path).open(mode) as file:
        if file.readable():
            file.read(2)
            file.seek(file.tell())
        file.write(text.encode() if "b" in mode else text)


def by_flags(names, path, text):
    descriptor = os.open(path, sum(getattr(os, name) for name in names if name), 0o666)
    os.write(descriptor, text.encode())
    os.close(descriptor)


def read_and_rewrite(path, text):
    path = Path(path)
    path.write_bytes((path.read_bytes() if path.exists() else b"") + text.encode())


def count_if_readable(path, _text):
    try:
        size = len(Path(path).read_bytes())
    except OSError:
        size = 0
    Path(path).write_text(str(size))


def write_if_missing(path, text):
    if not Path(path).exists():
        Path(path).write_text(text)


def replace_atomically(path, text):
    Path(f"{path}.new").write_text(text)
    Path(f"{path}.new").replace(path)


def remove_and_append(path, text):
    Path(path).unlink(missing_ok=True)
    by_mode("a", path, text)


def rotate(path, text):
    Path(path).replace(f"{path}.1")
    Path(path).write_text(text)


def move_to_folder(path, _text):
    Path(f"{path}.d/empty").mkdir(parents=True, exist_ok=True)
    Path(path).replace(f"{path}.d/moved")


def back_up(path, _text):
    shutil.copyfile(path, f"{path}.bak")


def cut(path, _text):
    with Path(path).open("r+b") as file:
        file.truncate(3)


def add_to_gzip(path, text):
    with gzip.GzipFile(path, "ab", compresslevel=0, mtime=0) as file:
        file.write(text.encode())


def add_to_zip(path, text):
    with zipfile.ZipFile(path, "a") as archive:
        archive.writestr(zipfile.ZipInfo(str(len(archive.namelist()))), text)


def insert(path, text):
    with closing(sqlite3.connect(f"{path}.db")) as database, database:
        database.execute("create table if not exists lines(text)")
        database.execute("insert into lines values(?)", (text,))


_FLAGS = product(("O_WRONLY", "O_RDWR"), ("", "O_CREAT"), ("", "O_APPEND"), ("", "O_TRUNC"))
WAYS = {
    **{"".join(parts): partial(by_mode, "".join(parts)) for parts in product("rwax", ("", "+"), ("", "b"))},
    **{" ".join(filter(None, names)): partial(by_flags, names) for names in _FLAGS},
    **{way.__name__: way for way in (read_and_rewrite, count_if_readable, write_if_missing, replace_atomically, cut)},
    **{way.__name__: way for way in (remove_and_append, rotate, move_to_folder, back_up)},
    **{way.__name__: way for way in (add_to_gzip, add_to_zip, insert)},
}
NEED_NO_CONTENT = {name for name in WAYS if name.startswith(("w", "x", "replace_", "remove_")) or "O_TRUNC" in name}


def perform(steps):
    """Use the files, and return which steps have failed."""
    failures = []
    for way, path in steps:
        try:
            way(path, f"step {len(failures)}\n")
            failures.append(False)
        except OSError, ValueError, zipfile.BadZipFile:
            failures.append(True)
    return failures
