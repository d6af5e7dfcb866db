"""docs/operating.md is executed as it stands, on hosts with networks of their own between which packets are late and get lost.

Each host has a Unix user of its own, and every other one has a umask that shares nothing.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from e2e.internet import Internet, missing
from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.compute.runtimes.installed.folder import RuntimeFolder
from edgora.kernels.images import photo

pytestmark = [
    pytest.mark.needs("minutes for hosts on a lossy network"),
    pytest.mark.timeout(600),
    pytest.mark.skipif(bool(missing()), reason=missing()),
    pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found"),
]

PAGE = (Path(__file__).parents[2] / "docs/operating.md").read_text()
HOSTS = ("north", "east", "south", "west", "fifth", "phone", "chain")
NEW_NAMES = {"harbour": "north"}
"""Such a host has the disk and the user of the other one."""
FIRST_USER = 61_000
OUR_FOLDERS = ("EDGORA_HOME", "XDG_CACHE_HOME", "TMPDIR")


class Hosts:
    """The page's hosts, with a folder each. `shared` is a network drive."""

    def __init__(self, folder: Path, internet: Internet) -> None:
        self.folder, self._internet = folder, internet
        self._blocks = iter(re.findall(r"^<!-- on (.*?) -->\n```sh\n(.*?)^```$", PAGE, re.DOTALL | re.MULTILINE))
        anvil = Path(str(find_anvil()))
        cast = shutil.which("cast") or next(file for root in anvil.parents for file in root.glob("cast-*/bin/cast"))
        for name in ("bin", "drive", *HOSTS):
            (folder / name).mkdir()
        for program in (Path(sys.executable).with_name("edgora"), anvil, cast):
            (folder / "bin" / Path(program).name).symlink_to(program)
        for user, name in enumerate(HOSTS, FIRST_USER):
            (folder / name / "shared").symlink_to(folder / "drive")
            os.chown(folder / name, user, user)
        for name, earlier in NEW_NAMES.items():
            (folder / name).symlink_to(folder / earlier)
        shutil.copytree(RuntimeFolder().path, folder / "runtimes")  # the hosts reach no registry
        subprocess.run(("chmod", "-R", "a+rX", folder), check=True)
        (folder / "drive").chmod(0o1777)

    def start(self, host: str, script: str) -> "subprocess.Popen[bytes]":
        """Run a script on a host. Each question is answered with yes."""
        folder = self.folder / host
        environment = {**os.environ, "HOME": str(folder), "PATH": f"{self.folder / 'bin'}:{os.environ['PATH']}"}
        environment["EDGORA_RUNTIMES_DIR"] = str(self.folder / "runtimes")
        environment = {name: value for name, value in environment.items() if name not in OUR_FOLDERS}
        user = folder.stat().st_uid
        as_user = ("setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups")
        command = (*self._internet.on(f"{host}.example"), *as_user, "bash", "-c", 'yes | bash -euxc "$0"', script)
        with (folder / "log").open("ab") as log:
            return subprocess.Popen(
                command, cwd=folder, env=environment, stdout=log, stderr=log, umask=0o022 if user % 2 else 0o077
            )

    def run(self, host: str, script: str) -> None:
        status = self.start(host, script).wait()
        assert status == 0, f"{host}: {(self.folder / host / 'log').read_text()[-6000:]}"

    def next_block(self) -> dict[str, str]:
        """The page's next commands, by the host that they are for."""
        where, script = next(self._blocks)
        hosts = where.split()
        return {host: re.sub(r"\bnorth\b", host, script) if len(hosts) > 1 else script for host in hosts}

    def run_next(self) -> None:
        """Run the next commands, on all their hosts at the same time."""
        block = self.next_block()
        with ThreadPoolExecutor(len(block)) as pool:
            list(pool.map(self.run, *zip(*block.items(), strict=True)))

    def start_next(self) -> None:
        """Start the next commands, which run a node."""
        for host, script in self.next_block().items():
            self.start(host, script)

    def lose(self, host: str) -> None:
        self._internet.off(f"{host}.example")


@pytest.fixture
def hosts() -> Iterator[Hosts]:
    names = [f"{name}.example" for name in (*HOSTS, *NEW_NAMES)]
    # Other users cannot enter pytest's folders.
    with (
        tempfile.TemporaryDirectory() as folder,
        Internet(names, delay_ms=40, loss=0.01, only_v6=["west.example"]) as internet,
    ):
        yield Hosts(Path(folder), internet)


QUICK = "--set market.batch_ms=2000 --set consensus.checkpoint_every=8"
"""Added to the page's genesis document, so that payments and new validators do not wait for company."""


def test_four_operators_begin_a_consortium_and_replace_a_host(hosts: Hosts) -> None:
    chain = re.search(r"`(anvil --host .*?)`", PAGE)
    assert chain
    hosts.start("chain", f"{chain[1]} --silent")
    hosts.run_next()
    [(host, genesis)] = hosts.next_block().items()
    hosts.run(host, genesis.replace("--homes secret", f"--homes secret {QUICK}", 1))
    hosts.run_next()
    hosts.run_next()
    hosts.start_next()
    [(host, check)] = hosts.next_block().items()
    hosts.run(host, f"until test -d genesis && {check.strip()}; do sleep 1; done")

    [(user, first_task)] = hosts.next_block().items()
    (hosts.folder / user / "photo.png").write_bytes(photo())
    hosts.run(user, first_task)
    settings, *_, submit = first_task.splitlines()
    again = f"{settings}\nrm edges.png\n{submit}\ntest -s edges.png"

    hosts.lose("west")
    hosts.run("north", f"({check.strip()} --json || true) | grep 'west.example:7000 does not answer'")
    hosts.start_next()
    hosts.run(user, """until grep -q '"event": "registered"' ../fifth/log; do sleep 1; done""")
    with ThreadPoolExecutor(1) as pool:
        replaced = pool.submit(hosts.run_next)
        while not replaced.done():
            hosts.run(user, again)
        replaced.result()
    members = "edgora consortium members --node http://fifth.example:8100"
    hosts.run(user, f"until {members} | grep 'epoch 1:'; do sleep 1; done")
    hosts.lose("south")  # now nothing is ordered without the new server's vote
    hosts.run(user, again)

    hosts.lose("north")  # all others dial it, and nothing is ordered until they have found it
    hosts.start_next()
    report = f"({check.strip()} --json || true) | tr -d ' \\n'"
    for name in ("linksharbour.example:7000", "salesofhttp://harbour.example:8100"):
        hosts.run("fifth", f"""until {report} | grep '"{name}","verdict":"ok"'; do sleep 1; done""")
    hosts.run(user, again.replace("east.example", "harbour.example"))
