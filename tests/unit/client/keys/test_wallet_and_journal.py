"""Keys and journal: what must survive, and what must be refused."""

import os
import subprocess
import sys
from types import SimpleNamespace

import pytest

from edgora.client import Journal, Wallet
from edgora.client.keys import claims
from edgora.client.keys.keystore import load_signing_key
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.wire.errors import Refused


@pytest.fixture(scope="module")
def wallet() -> Wallet:
    return Wallet(SigningKey.derived("a UE"), SealingKey.generate())


def test_a_saved_wallet_is_private_and_loads_as_the_same_keys(tmp_path, wallet) -> None:
    path = tmp_path / "deep" / "ue.key"
    wallet.save(path)
    assert path.stat().st_mode & 0o777 == 0o600
    again = Wallet.load(path)
    assert again.address == wallet.address
    assert again.sealing.public.digest == wallet.sealing.public.digest


def test_a_group_may_read_a_key_only_on_a_read_only_mount(tmp_path, wallet, monkeypatch) -> None:
    path = tmp_path / "key"
    wallet.save(path)
    path.chmod(0o440)
    with pytest.raises(Refused, match="mode 0440"):
        Wallet.load(path)
    monkeypatch.setattr(os, "statvfs", lambda _: SimpleNamespace(f_flag=os.ST_RDONLY))
    assert Wallet.load(path).address == wallet.address
    path.chmod(0o644)
    with pytest.raises(Refused, match="mode 0644") as refused:
        Wallet.load(path)
    assert "defaultMode" in refused.value.fix


def test_a_key_file_is_never_overwritten(tmp_path, wallet) -> None:
    path = tmp_path / "ue.key"
    wallet.save(path)
    before = path.read_bytes()
    with pytest.raises(Refused, match="not overwritten"):
        wallet.save(path)
    assert path.read_bytes() == before


def test_a_key_file_that_others_can_read_is_refused_with_the_fix(tmp_path, wallet) -> None:
    path = tmp_path / "ue.key"
    wallet.save(path)
    path.chmod(0o644)
    with pytest.raises(Refused) as refused:
        Wallet.load(path)
    assert refused.value.field == "key"
    assert refused.value.fix == f"chmod 600 {path}"


def test_two_programs_that_start_at_once_share_one_key(tmp_path, wallet, monkeypatch) -> None:
    path = tmp_path / "ue.key"

    def generate() -> Wallet:
        wallet.save(path)  # the other program is faster
        return Wallet(SigningKey.derived("too late"), wallet.sealing)

    monkeypatch.setattr(Wallet, "generate", generate)
    mine, fresh = Wallet.open(path)
    assert (mine.address, fresh) == (wallet.address, False)


def test_a_place_where_no_file_can_be_is_told_in_words(tmp_path, wallet) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(Refused, match="cannot be made") as refused:
        wallet.save(tmp_path / "file" / "ue.key")
    assert refused.value.field == "key"
    with pytest.raises(Refused, match="journal") as refused:
        Journal(tmp_path / "file" / "ue.journal")
    assert refused.value.field == "journal"


def test_a_folder_is_no_key_file(tmp_path) -> None:
    with pytest.raises(Refused, match="Is a directory"):
        load_signing_key(tmp_path, lambda: "")


@pytest.mark.parametrize(
    "content", [b"", b"{}", b"[]", b'{"version":1,"address":"0x","signing_key":"zz","sealing_key_pem":""}']
)
def test_a_file_that_is_no_key_file_is_refused(tmp_path, content) -> None:
    path = tmp_path / "ue.key"
    path.write_bytes(content)
    path.chmod(0o600)
    with pytest.raises(Refused) as refused:
        Wallet.load(path)
    assert refused.value.field == "key"


def test_a_wallet_never_shows_its_secrets(wallet) -> None:
    assert wallet.signing.secret.hex() not in repr(wallet)


def test_a_run_is_claimed_for_as_long_as_its_process_lives(tmp_path) -> None:
    path = tmp_path / "ue.journal"
    program = (
        f"import runpy; claims = runpy.run_path({claims.__file__!r})['claims_of']({str(path)!r});"
        "claims.add('a'); claims.add('b'); claims.discard('b'); print(flush=True); input()"
    )
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
        other.stdout.readline()
        assert ("a" in claims.claims_of(path), "b" in claims.claims_of(path)) == (True, False)
        other.kill()
    assert "a" not in claims.claims_of(path)
