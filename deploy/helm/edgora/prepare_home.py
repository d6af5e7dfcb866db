"""Brings a validator's volume up to date with its Secret, before the node starts.

    prepare_home.py SECRET HOME GENESIS NAME

`edgora keys move` and `keys rotate` may have run on either side, so neither simply overwrites the other. If the two
do not belong together, it ends with the cause, which `kubectl describe pod` shows.

It runs in the nodes' image of any release, and therefore uses the standard library alone.
"""

import hashlib
import json
import os
import re
import socket
import sqlite3
import sys
from contextlib import closing, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

SEEN_KEYS = "sealing.seen"
"""The digests of all sealing keys that the Secret has offered. One that the node has retired must not come back."""
RETIRED_KEY = re.compile(r"sealing\.([0-9]+)\.pem")
NODE_SERVICE = re.compile(r"([a-z0-9-]+-node[0-9]+)(\.[a-z0-9-]+\.svc(\..+)?)?")


def write(path: Path, data: bytes) -> None:
    draft = path.with_name(path.name + ".new")
    with os.fdopen(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as out:
        out.write(data)
        out.flush()
        os.fsync(out.fileno())
    draft.replace(path)


def read_json(path: Path) -> Any:
    try:
        return json.loads(path.read_bytes()) if path.exists() else {}
    except ValueError as error:
        sys.exit(f"{path} is damaged: {error}. Restore it from the node's folder or a backup.")


def check_volume(secret: Path, home: Path, genesis: Path, name: str) -> None:
    """End unless the volume is new, or belongs to the Secret's server and to this consortium."""
    claim = f"home-{name}-0"
    fix = f"If its keys and ledger are no longer needed, run `kubectl delete pvc/{claim} pod/{name}-0`."
    for key in ("signer.key", "link.key"):
        values = {(side / key).read_bytes().strip() for side in (secret, home) if (side / key).exists()}
        if not values:
            sys.exit(f"the Secret {name} has no {key}. Create it with --from-file=FOLDER, from the node's folder.")
        if len(values) > 1:
            sys.exit(f"the volume {claim} has another {key} than the Secret {name}. Put the right Secret back. {fix}")
    stored, wanted = stored_genesis_id(home), read_json(genesis / "genesis.json").get("genesis_id")
    if stored and wanted and stored != wanted:
        sys.exit(f"the volume {claim} is of the consortium {stored}, and genesis.configMap of {wanted}. {fix}")


def stored_genesis_id(home: Path) -> str:
    """Return the consortium of the volume's blocks, or "". The node itself reports a damaged file."""
    uri = f"{(home / 'consensus/blocks.sqlite').as_uri()}?mode=ro"
    with suppress(sqlite3.Error), closing(sqlite3.connect(uri, uri=True)) as blocks:
        for (value,) in blocks.execute("SELECT value FROM meta WHERE key = 'genesis'"):
            return f"0x{value.hex()}"
    return ""


def take_addresses(secret: Path, home: Path, name: str) -> None:
    """Take the Secret's addresses if it has the later move."""
    offered, own = read_json(secret / "moves.json"), read_json(home / "moves.json")
    old, new = read_json(home / "endpoint.json"), read_json(secret / "endpoint.json")
    if not (old and new):
        return
    if offered.get("time_ms", 0) > own.get("time_ms", 0):
        # The ledger may still certify URLs that only the volume knows.
        earlier = [(old["network_url"], old["public_url"]), *own.get("earlier_urls", ()), *offered["earlier_urls"]]
        kept = {"earlier_urls": list(dict.fromkeys(map(tuple, earlier)))}
        write(home / "moves.json", json.dumps(own | kept).encode())
        for file in ("member.json", "endpoint.json"):
            if (secret / file).exists():
                write(home / file, (secret / file).read_bytes())
        write(home / "moves.json", json.dumps(offered | kept).encode())  # last, so that a crash repeats all this
    elif offered.get("time_ms") == own.get("time_ms") and old != new:
        sys.exit(f"endpoint.json of the Secret {name} was edited. Undo that, and change it with `edgora keys move`.")


def copy_missing(secret: Path, home: Path) -> None:
    is_new = not (home / "sealing.pem").exists()
    for file in sorted(secret.glob("[!.]*")):
        # A node deletes the retired keys that it no longer needs.
        if not (home / file.name).exists() and (is_new or not RETIRED_KEY.fullmatch(file.name)):
            write(home / file.name, file.read_bytes())


def take_sealing_key(secret: Path, home: Path) -> None:
    """Take a sealing key that is new in the Secret, and keep the volume's as a retired one."""
    if not (secret / "sealing.pem").exists():
        return
    offered, own = (secret / "sealing.pem").read_bytes(), (home / "sealing.pem").read_bytes()
    seen = (home / SEEN_KEYS).read_text("ascii").split() if (home / SEEN_KEYS).exists() else []
    if (digest := hashlib.sha256(offered).hexdigest()) in seen:
        return
    # A volume of an earlier chart has no record. There, the Secret is newer only if it has retired the volume's key.
    if offered != own and (seen or any(file.read_bytes() == own for file in secret.glob("sealing.*.pem"))):
        numbers = [int(match[1]) for file in home.iterdir() if (match := RETIRED_KEY.fullmatch(file.name))]
        write(home / f"sealing.{max(numbers, default=0) + 1}.pem", own)
        write(home / "sealing.pem", offered)
    write(home / SEEN_KEYS, "\n".join([*seen, digest]).encode())


def check_name(home: Path, name: str) -> None:
    """End if the node's URL is that of another release, and nothing here has that name."""
    url = read_json(home / "endpoint.json").get("network_url", "")
    service = NODE_SERVICE.fullmatch(urlsplit(url).hostname or "")
    if service and service[1] != name:
        try:
            socket.getaddrinfo(service[0], None)
        except socket.gaierror:
            sys.exit(
                f"this node's URL is {url}, but its Service is {name}. Install the release under the name in that "
                f"URL, or run `edgora keys move --home FOLDER --url http://{name}:8000` and replace the Secret."
            )


def main(secret: Path, home: Path, genesis: Path, name: str) -> None:
    check_volume(secret, home, genesis, name)
    take_addresses(secret, home, name)
    copy_missing(secret, home)
    take_sealing_key(secret, home)
    check_name(home, name)


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]), Path(sys.argv[3]), sys.argv[4])
