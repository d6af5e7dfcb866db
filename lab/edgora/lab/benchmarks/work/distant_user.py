"""The Python user of `edgora bench distance`: `python distant_user.py KIND FILE URL...`.

For each line that it reads, it makes one call, and prints the milliseconds and a channel's server. KIND is `tasks`,
`channel`, or `file` for a channel whose function has FILE. It uses only public names, so any release can run it.
"""

import json
import sys
import time
from collections.abc import Callable
from pathlib import Path

from edgora import Client, Journal, Wallet

_MATRICES = b'{"a": [[2]], "b": [[3]]}'


def first_bytes(name: str) -> int:
    with Path(name).open("rb") as file:
        return len(file.read(10))


def _serve(call: Callable[[], object], server: Callable[[], int | None]) -> None:
    for _ in sys.stdin:
        began_s = time.perf_counter()
        call()
        sys.stdout.write(json.dumps({"ms": 1000 * (time.perf_counter() - began_s), "server": server()}) + "\n")
        sys.stdout.flush()


def main(kind: str, file: str, *urls: str) -> None:
    wallet = Wallet.load(Path("home/ue.key"))  # which `edgora submit` has made
    with Client(urls, wallet, journal=Journal(Path("journal"))) as edge:  # with a journal, it remembers its files
        if kind == "tasks":
            _serve(lambda: edge.run("matmul", _MATRICES), lambda: None)
        elif kind == "channel":
            with edge.channel("matmul") as channel:
                _serve(lambda: channel(_MATRICES), lambda: channel.server)
        else:
            edge.run("matmul", _MATRICES)  # only a client that knows the servers looks for one with the file
            with edge.channel(first_bytes, files={"data": file}) as channel:
                _serve(lambda: channel("data"), lambda: channel.server)


if __name__ == "__main__":
    main(*sys.argv[1:])
