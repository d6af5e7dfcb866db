"""A validator's vote for the policies that its run folder's scenario names."""

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from edgora.deploy.launch.following import POLL_S
from edgora.deploy.scenario.preference import founders_preference, preference_of
from edgora.deploy.setup.run_folder import read_genesis, read_scenario
from edgora.node.host.owners import write_public
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import EdgoraError, Refused

_LAST_VOTE = "preference.bin"
"""A file in the node's home. The node votes once for each edit, so a later `edgora consortium prefer` stays in force."""
_REFUSED_S = 10.0


@contextmanager
def voting_for_edits(folder: Path, homes: Sequence[Path], report: Callable[[str], None]) -> Iterator[None]:
    """While the block lasts, the nodes of these homes vote whenever the scenario prefers other policies than before."""
    ended, founded = threading.Event(), encode(founders_preference(read_genesis(folder)))

    def vote_if_due(home: Path) -> None:
        wanted, last = preference_of(read_scenario(folder)), home / _LAST_VOTE
        if encode(wanted) != (last.read_bytes() if last.exists() else founded):
            from edgora.deploy.operate.votes import vote_on_preference  # most starts need none of what it loads

            vote_on_preference(home, wanted.policy, wanted.floor_bps, wanted.grants_policy)
            write_public(last, encode(wanted))

    def keep_voting(home: Path) -> None:
        reported, voted_on = "", b""
        while not ended.wait(POLL_S):
            try:
                if (stored := (folder / "scenario.json").read_bytes()) != voted_on:
                    vote_if_due(home)
                    voted_on = stored
            except Refused as error:
                if reported != error.detail:
                    reported = error.detail
                    report(f"{home.name} cannot vote for the scenario's policies yet: {reported}")
                ended.wait(_REFUSED_S)
            except EdgoraError, OSError:  # the node is starting, or has no quorum
                continue

    for home in homes:
        threading.Thread(target=keep_voting, args=(home,), name="voting", daemon=True).start()
    try:
        yield
    finally:
        ended.set()
