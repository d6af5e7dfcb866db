"""Helpers for a node's consensus and API processes: reading keys, stopping on a signal, reporting fatal errors."""

import asyncio
import re
import sys
from collections.abc import Callable, Coroutine, Sequence
from pathlib import Path

from edgora.compute.runtimes.children.system import forbid_core_dumps
from edgora.crypto.key_text import parse_secret
from edgora.crypto.keys import BadKey, SealingKey
from edgora.crypto.sign import SigningKey
from edgora.foundation.container_advice import adapted
from edgora.foundation.systems import allow_many_files, reuse_large_buffers
from edgora.node.host.gc_tuning import short_gc_pauses
from edgora.node.host.heap import keep_heap_trimmed
from edgora.ports.chain import OtherDeployment
from edgora.ports.store import Unrepairable
from edgora.reading import user_files
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import EdgoraError, Refused


def read_file(path: Path, setting: str) -> bytes:
    """Read the file that `setting` names. Raises Refused if it cannot be read."""
    return user_files.read_file(path, user_files.SMALL_FILE_BYTES, setting)


def retired_key_files(sealing_key_file: Path) -> Sequence[Path]:
    """Return the files of the retired sealing (RSA encryption) keys, newest first.

    They are next to `sealing_key_file` and numbered: sealing.1.pem, sealing.2.pem and so on. The highest number is the
    newest.
    """
    pattern = re.compile(rf"{re.escape(sealing_key_file.stem)}\.([0-9]+){re.escape(sealing_key_file.suffix)}")
    numbered = {int(m[1]): path for path in sealing_key_file.parent.iterdir() if (m := pattern.fullmatch(path.name))}
    return [numbered[number] for number in sorted(numbered, reverse=True)]


def read_genesis(path: Path) -> Genesis:
    return Genesis.from_bytes(read_file(path, "genesis_file"))


def read_secret(path: Path, setting: str) -> bytes:
    """Read a 32-byte secret that is stored in hex. Error messages never include the secret."""
    return parse_secret(user_files.read_text(path, setting), f"{setting}: {path}", setting)


def read_signing_key(path: Path, setting: str) -> SigningKey:
    try:
        return SigningKey(read_secret(path, setting))
    except ValueError:
        raise Refused(f"{setting}: {path} does not hold a secp256k1 secret", field=setting) from None


def read_sealing_key(path: Path, setting: str) -> SealingKey:
    try:
        return SealingKey.from_pem(user_files.read_text(path, setting).encode())
    except BadKey as error:
        raise Refused(f"{setting}: {path}: {error.detail}", field=setting) from None


def _new_loop() -> asyncio.AbstractEventLoop:
    try:
        import uvloop
    except ImportError:  # uvloop is not available on Windows
        return asyncio.new_event_loop()
    return uvloop.new_event_loop()


def run_main(work: Callable[[], Coroutine[object, object, None]]) -> int:
    """Run `work` as the main coroutine of a process, and return the exit status.

    The status is 0 after a normal stop, 2 if restarting will not help, and 1 if another error stopped the node.
    """
    forbid_core_dumps()
    allow_many_files()
    try:
        reuse_large_buffers()
        with short_gc_pauses(), asyncio.Runner(loop_factory=_new_loop) as runner:
            keep_heap_trimmed(runner.get_loop())
            runner.run(work())
    except EdgoraError as error:
        sys.stderr.write(f"{error.detail}\n" + (f"{adapted(error.fix)}\n" if error.fix else ""))
        return 2 if isinstance(error, Refused | Unrepairable | OtherDeployment) else 1
    return 0
