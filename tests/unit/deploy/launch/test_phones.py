"""Which address phones are given, and the certificate that they accept."""

import ssl
from pathlib import Path
from socket import AF_INET
from types import SimpleNamespace

import pytest

from edgora.deploy.launch import phones
from edgora.deploy.launch.phones import choose_address, ensure_certificate, interface_addresses
from edgora.wire.errors import Refused


def test_the_wireless_address_of_the_local_network_is_taken() -> None:
    own = {
        "172.17.0.1": "docker0",
        "10.8.0.2": "tun0",
        "198.51.100.7": "eth0",
        "10.1.2.3": "eth1",
        "192.168.1.5": "wlan0",
    }
    assert choose_address("", own) == "192.168.1.5"
    own.pop("192.168.1.5")
    assert choose_address("", own) == "10.1.2.3"
    assert choose_address("198.51.100.7", own) == "198.51.100.7", "an address of the Internet only if it is named"


def test_a_second_address_of_an_interface_has_a_name_of_its_own(monkeypatch: pytest.MonkeyPatch) -> None:
    """Linux gives it where addresses are listed, and not where the state of interfaces is."""
    states = {"lo": True, "eth0": True, "eth1": False}
    addresses = {"lo": "127.0.0.1", "eth0": "192.168.1.5", "eth0:1": "192.168.1.6", "eth1": "10.1.2.3"}
    monkeypatch.setattr(
        phones.psutil, "net_if_stats", lambda: {name: SimpleNamespace(isup=up) for name, up in states.items()}
    )
    monkeypatch.setattr(
        phones.psutil,
        "net_if_addrs",
        lambda: {name: [SimpleNamespace(address=each, family=AF_INET)] for name, each in addresses.items()},
    )
    assert interface_addresses() == {"192.168.1.5": "eth0", "192.168.1.6": "eth0:1"}


@pytest.mark.parametrize("own", [{}, {"172.17.0.1": "docker0"}, {"198.51.100.7": "eth0"}, {"169.254.3.4": "wlan0"}])
def test_without_a_local_network_it_is_refused_with_what_there_is(own: dict[str, str]) -> None:
    with pytest.raises(Refused, match="in no local network") as refusal:
        choose_address("", own)
    assert all(address in refusal.value.detail for address in own)
    assert "--lan ADDRESS" in str(refusal.value.fix)


@pytest.mark.parametrize("wanted", ["fe80::1", "laptop.local", "192.168.1.6", "0.0.0.0"])
def test_only_an_address_of_this_machine_can_be_named(wanted: str) -> None:
    with pytest.raises(Refused, match="not an IPv4 address") as refusal:
        choose_address(wanted, {"192.168.1.5": "wlan0"})
    assert "192.168.1.5 (wlan0)" in str(refusal.value.fix)


def test_a_certificate_stays_until_it_nears_its_end(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = ensure_certificate(tmp_path, "192.168.1.5")
    assert path.stat().st_mode & 0o777 == 0o600
    ssl.create_default_context(ssl.Purpose.CLIENT_AUTH).load_cert_chain(path)
    first = path.read_bytes()
    assert ensure_certificate(tmp_path, "192.168.1.5").read_bytes() == first
    assert ensure_certificate(tmp_path, "10.1.2.3") != path
    monkeypatch.setattr(phones, "_RENEW_BEFORE", 2 * phones._RENEW_BEFORE + phones._VALID_FOR)
    assert ensure_certificate(tmp_path, "192.168.1.5").read_bytes() != first
