"""The folder in which a gateway's work outlives it.

jobs.sqlite   jobs, keys, the list of uploads and what was spent (`store`). Its lock keeps a second gateway out
spool/        bodies, results and uploads
journal*      the client's journal of signed tasks
play.key      the key of a gateway with play money
token         what callers must send, unless the owner has chosen it
"""

import secrets
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from edgora.client import Journal, Wallet
from edgora.client.tools import forget_results
from edgora.gateway.catalogue import Catalogue
from edgora.gateway.jobs.store import NoFolder, Store
from edgora.gateway.jobs.stored_budget import StoredBudget
from edgora.gateway.jobs.table import JobTable
from edgora.gateway.settings import TOKEN_VARIABLE, GatewaySettings
from edgora.gateway.spool import Spool
from edgora.wire.errors import Refused

PLAY_KEY = "play.key"


class GatewayFolder(NamedTuple):
    spool: Spool
    jobs: JobTable
    catalogue: Catalogue
    wallet: Wallet
    journal: Journal | None
    budget: StoredBudget


@contextmanager
def open_folder(settings: GatewaySettings, wallet: Wallet) -> Iterator[GatewayFolder]:
    """Open the settings' folder, or a temporary one. With play money, its first `wallet` stays. Raises Refused."""
    with ExitStack() as stack:
        if (path := settings.folder) is None:
            root = Path(stack.enter_context(TemporaryDirectory(prefix="edgora-gateway-", ignore_cleanup_errors=True)))
        else:
            root = _make_spool(path)
            wallet = play_wallet(path, wallet) if settings.is_play else wallet
        spool = Spool(root)
        store = stack.enter_context(closing(Store(path and path / "jobs.sqlite", spool, wallet.address)))
        stack.callback(spool.close)
        had_journal = path is not None and (path / "journal.sqlite").exists()
        journal = None if path is None else stack.enter_context(closing(Journal(path / "journal")))
        earlier_journal = journal if had_journal else None
        jobs = JobTable(store, spool, earlier_journal)
        catalogue = Catalogue(settings.offered, store.uploads(), store.save_uploads)
        spool.remove_unknown(job.folder for job in jobs.summaries())
        if journal is not None and not jobs.resumable():
            forget_results(journal.path)
        budget = StoredBudget(settings.limit, store, earlier_journal)
        yield GatewayFolder(spool, jobs, catalogue, wallet, journal, budget)


def _make_spool(folder: Path) -> Path:
    try:
        for one in (folder, folder / "spool"):
            one.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise NoFolder(f"{folder} cannot be used: {error.strerror}") from None
    return folder.resolve() / "spool"


def play_wallet(folder: Path, new: Wallet) -> Wallet:
    """Return the key that a gateway with play money has in its folder. If it has none yet, that is `new`."""
    if (path := folder / PLAY_KEY).exists():
        return Wallet.load(path)
    new.save(path)
    return new


def own_token(folder: Path) -> tuple[str, Path]:
    """Return the token in a gateway's folder, and its file. The first call makes both. Raises Refused."""
    path = folder / "token"
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        path.touch(0o600)
        if not (token := path.read_text("ascii").strip()):
            path.write_text(token := secrets.token_hex(24), "ascii")
    except (OSError, UnicodeError) as error:
        fix = f"give another --folder, or a token of your own in {TOKEN_VARIABLE}"
        raise Refused(f"the gateway cannot keep its token: {error}", field="folder", fix=fix) from None
    return token, path
