"""A key file under a passphrase is every wallet's: `cast` opens ours, and we open one of `cast`."""

import subprocess
from pathlib import Path

import pytest

from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.client.keys.keystore import export_wallet, import_wallet, load_signing_key
from edgora.wire.errors import Refused
from support.platforms.embedded import wallet

PASSPHRASE = "correct horse"


def cast(*arguments: str) -> str:
    programs = next(root for root in Path(str(find_anvil())).parents if root.name == "@foundry-rs")
    [program] = programs.glob("cast-*/bin/cast*")
    return subprocess.run([program, "wallet", *arguments], capture_output=True, text=True, check=True).stdout


@pytest.mark.slow
def test_cast_opens_our_file_and_we_open_its(tmp_path: Path) -> None:
    own, ours = wallet(), tmp_path / "ours.json"
    export_wallet(own, ours, PASSPHRASE)
    assert (
        cast("address", "--keystore", str(ours), "--password", PASSPHRASE).strip().lower() == f"0x{own.address.hex()}"
    )
    restored = import_wallet(ours, lambda: PASSPHRASE)
    assert (restored.address, restored.sealing.public.digest) == (own.address, own.sealing.public.digest)

    secret = own.signing.secret.hex()
    cast("import", "theirs", "--keystore-dir", str(tmp_path), "--private-key", secret, "--unsafe-password", PASSPHRASE)
    theirs = tmp_path / "theirs"
    theirs.chmod(0o600)
    assert load_signing_key(theirs, lambda: PASSPHRASE).address == own.address
    with pytest.raises(Refused, match="does not open with this passphrase"):
        import_wallet(theirs, lambda: "incorrect")
    with pytest.raises(Refused, match="no key that opens results"):
        import_wallet(theirs, lambda: PASSPHRASE, allow_foreign=False)
