"""Download a model's files from Hugging Face into its usual cache, by Edgora's rule for HTTP."""

import os
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path
from typing import Any

import httpx2
import huggingface_hub
from huggingface_hub import constants, errors
from huggingface_hub.utils._http import hf_request_event_hook  # a client of one's own needs it for the offline mode
from huggingface_hub.utils.tqdm import tqdm

from edgora.client.models.cards import DEFAULTS
from edgora.outbound.clients import describe, http_client
from edgora.wire.errors import NotFound, Refused, Unavailable

__all__ = ["Repository", "is_hub_name"]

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
        def __init__(self, *args: Any, **options: Any) -> None:
            self._done, self._due = options.get("initial", 0), options.get("total") or 0
            is_shown = progress is True and self._due > _SHOWN_BYTES
            super().__init__(*args, **options | {"disable": not is_shown})  # type: ignore[no-untyped-call]  # untyped

        def update(self, n: float | None = 1) -> None:
            super().update(n)
            self._done += int(n or 0)
            if callable(progress):
                progress(self._done, self._due)

    return Bar


class Repository:
    """One commit of a model. Every method raises Refused or Unavailable."""

    def __init__(self, source: str, progress: bool | Callable[[int, int], None]) -> None:
        source, _, self.chosen_file = source.partition(":")
        self.name, _, revision = source.partition("@")
        self._revision = revision or _PINNED.get(self.name, "main")
        self._bar = _bar_class(progress)
        huggingface_hub.set_client_factory(_new_client)

    @property
    def commit(self) -> str:
        return self._listing[0]

    @property
    def files(self) -> frozenset[str]:
        return self._listing[1]

    @property
    def licence(self) -> str:
        return self._listing[2]

    def path(self, file: str) -> Path:
        """Return a file's path in the cache, after downloading it if it is not there."""
        commit = self.commit
        with self._explained(f"{file} of {self.name}"):
            return Path(huggingface_hub.hf_hub_download(self.name, file, revision=commit, tqdm_class=self._bar))

    @cached_property
    def _listing(self) -> tuple[str, frozenset[str], str]:
        try:
            with self._explained(self.name if self._revision == "main" else f"{self.name}@{self._revision}"):
                info = huggingface_hub.model_info(self.name, revision=self._revision, timeout=_TIMEOUT_S)
        except Unavailable:
            if (folder := self._downloaded()) is None:
                raise
            files = (path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file())
            return folder.name, frozenset(files), ""
        licence = info.card_data.get("license") if info.card_data else None
        return info.sha or self._revision, frozenset(file.rfilename for file in info.siblings or ()), licence or ""

    def _downloaded(self) -> Path | None:
        """Return the cache's folder for this revision, which has what was needed of it before."""
        for repository in huggingface_hub.scan_cache_dir().repos if Path(constants.HF_HUB_CACHE).is_dir() else ():
            if repository.repo_id == self.name and repository.repo_type == "model":
                revisions = sorted(repository.revisions, key=lambda revision: -revision.last_modified)
                for revision in revisions:
                    if self._revision in {"main", revision.commit_hash, *revision.refs}:
                        return revision.snapshot_path
        return None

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
        except errors.HfHubHTTPError as error:
            status = error.response.status_code
            if status in {401, 403, 404}:
                detail = f"{what} is not a file or folder here, and Hugging Face has none for you (HTTP {status})"
                fix = "check the name; for a private or gated model, set HF_TOKEN"
                raise NotFound(detail, field="model", fix=fix) from None
            raise Unavailable(f"{what} cannot be downloaded: HTTP {status}", field="model", fix=offline_fix) from None
        except OSError as error:
            raise Unavailable(f"{what} cannot be stored: {error}", field="model", fix="see HF_HOME") from None


def _new_client() -> httpx2.Client:
    hooks = {"request": [hf_request_event_hook]}
    return http_client(max_reply_bytes=None, follow_redirects=True, timeout=None, event_hooks=hooks)
