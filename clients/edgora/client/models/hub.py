"""Download a model's files from Hugging Face into its usual cache, by Edgora's rule for HTTP."""

import os
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from difflib import get_close_matches
from functools import cached_property
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple

import httpx2
import huggingface_hub
import msgspec
from huggingface_hub import constants, errors
from huggingface_hub.utils.tqdm import tqdm

from edgora.client.models.cards import DEFAULTS, cache_folder
from edgora.foundation.decoding import prepared
from edgora.foundation.fsync import write_atomically
from edgora.outbound.clients import describe, http_client
from edgora.wire.errors import NotFound, Refused, Unavailable

_NAME = re.compile(r"\w[\w.-]*/\w[\w.-]*(@[\w./-]+)?(:.+)?", re.ASCII)
_PINNED = {default.name: default.revision for default in DEFAULTS.values()}
_TIMEOUT_S = 30
_SHOWN_BYTES = 2**20
"""Smaller files get no bar."""


def is_hub_name(source: str | os.PathLike[str]) -> bool:
    """Whether it has the form OWNER/NAME[@REVISION][:FILE] and is not meant as a path."""
    if not isinstance(source, str) or not _NAME.fullmatch(source) or Path(source).exists():
        return False
    return not source.partition(":")[0].endswith(".onnx")


def _bar_class(progress: bool | Callable[[int, int], None]) -> type[tqdm]:
    class Bar(tqdm):
        monitor_interval = 0  # or tqdm starts a thread for each class, which never ends

        def __init__(self, *args: Any, **options: Any) -> None:
            self._done, self._due = options.get("initial", 0), options.get("total") or 0
            is_shown = progress is True and self._due > _SHOWN_BYTES
            super().__init__(*args, **options | {"disable": not is_shown, "miniters": 1})  # type: ignore[no-untyped-call]  # untyped

        def update(self, n: float | None = 1) -> None:
            super().update(n)
            self._done += int(n or 0)
            if callable(progress):
                progress(self._done, self._due)

    return Bar


class _Listing(NamedTuple):
    commit: str
    files: frozenset[str]
    licence: str


class Repository:
    """One commit of a model. Every method raises Refused or Unavailable."""

    def __init__(self, source: str, progress: bool | Callable[[int, int], None]) -> None:
        source, _, self.chosen_file = source.partition(":")
        self.name, _, revision = source.partition("@")
        self._revision = revision or _PINNED.get(self.name, "main")
        self._bar = _bar_class(progress)
        self._is_listed_whole = True
        huggingface_hub.set_client_factory(_new_client)

    @property
    def commit(self) -> str:
        return self._listing.commit

    @property
    def files(self) -> frozenset[str]:
        return self._listing.files

    @property
    def licence(self) -> str:
        return self._listing.licence

    def path(self, file: str) -> Path:
        """Return a file's path in the cache, after downloading it if it is not there."""
        commit = self.commit
        if file not in self.files and self._is_listed_whole:
            fix = f"the nearest that it has: {', '.join(get_close_matches(file, self.files, 5, 0))}"
            raise NotFound(f"{self.name} has no file {file}", field="model", fix=fix)
        with self._explained(f"{file} of {self.name}"):
            return Path(huggingface_hub.hf_hub_download(self.name, file, revision=commit, tqdm_class=self._bar))

    @cached_property
    def _listing(self) -> _Listing:
        """Without a network, a revision means what it last meant with one. A commit never changes, so it is asked once."""
        noted = None
        with suppress(OSError, msgspec.DecodeError):
            noted = msgspec.json.decode(self._note_path(self._revision).read_bytes(), type=prepared(_Listing))
        if noted is not None and noted.commit == self._revision:
            return noted
        try:
            with self._explained(self.name if self._revision == "main" else f"{self.name}@{self._revision}"):
                info = huggingface_hub.model_info(self.name, revision=self._revision, timeout=_TIMEOUT_S)
        except Unavailable as error:
            return noted or self._downloaded(error)
        licence = info.card_data.get("license") if info.card_data else None
        files = frozenset(file.rfilename for file in info.siblings or ())
        listing = _Listing(info.sha or self._revision, files, str(licence or ""))
        with suppress(OSError):  # a cache that is read-only still serves with a network
            for path in map(self._note_path, {self._revision, listing.commit}):
                path.parent.mkdir(parents=True, exist_ok=True)
                write_atomically(path, msgspec.json.encode(listing), flush=False)
        return listing

    def _note_path(self, revision: str) -> Path:
        return cache_folder() / ".revisions" / sha256(f"{self.name}@{revision}".encode()).hexdigest()

    def _downloaded(self, error: Unavailable) -> _Listing:
        """Return what another program has left of this revision in the cache of Hugging Face."""
        self._is_listed_whole = False
        for repository in huggingface_hub.scan_cache_dir().repos if Path(constants.HF_HUB_CACHE).is_dir() else ():
            if repository.repo_id == self.name and repository.repo_type == "model" and repository.revisions:
                for one in repository.revisions:
                    if self._revision in {one.commit_hash, *one.refs}:
                        files = (file.file_path.relative_to(one.snapshot_path).as_posix() for file in one.files)
                        return _Listing(one.commit_hash, frozenset(files), "")
                names = ", ".join(sorted(f"{self.name}@{one.commit_hash}" for one in repository.revisions))
                raise Unavailable(error.detail, field="model", fix=f"name a commit that this machine has: {names}")
        raise error

    @contextmanager
    def _explained(self, what: str) -> Iterator[None]:
        constants.HF_HUB_DISABLE_XET = True  # its transfers have an HTTP client of their own
        offline_fix = "try again with a network, or copy the model here and name its folder"
        try:
            yield
        except errors.HFValidationError as error:
            raise Refused(f"{what} is not a name on Hugging Face: {error}", field="model") from None
        except (errors.LocalEntryNotFoundError, errors.OfflineModeIsEnabled, httpx2.TransportError) as error:
            why = describe(error if isinstance(error, httpx2.HTTPError) else error.__cause__ or error)
            raise Unavailable(f"{what} cannot be downloaded: {why}", field="model", fix=offline_fix) from None
        except errors.RevisionNotFoundError:
            fix = "name one of its branches, tags or commits after the @, or none"
            raise NotFound(f"{self.name} has no revision {self._revision!r}", field="model", fix=fix) from None
        except errors.HfHubHTTPError as error:
            status = error.response.status_code
            if status in {401, 403, 404}:
                detail = f"{what} is not a file or folder here, and Hugging Face has none for you (HTTP {status})"
                fix = "check the name; for a private or gated model, set HF_TOKEN"
                raise NotFound(detail, field="model", fix=fix) from None
            raise Unavailable(f"{what} cannot be downloaded: HTTP {status}", field="model", fix=offline_fix) from None
        except OSError as error:
            raise Unavailable(f"{what} cannot be stored: {error}", field="model", fix="see HF_HOME") from None


def _refuse_offline(_request: httpx2.Request) -> None:
    if huggingface_hub.is_offline_mode():
        raise errors.OfflineModeIsEnabled("HF_HUB_OFFLINE is set")


def _new_client() -> httpx2.Client:
    hooks = {"request": [_refuse_offline]}
    return http_client(max_reply_bytes=None, follow_redirects=True, timeout=None, event_hooks=hooks)
