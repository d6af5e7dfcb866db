"""Access for phones on the local network: the address, the TLS certificate, and the instructions for users.

Browsers allow WebCrypto and camera access only over TLS. Phones therefore get a separate page on this machine's LAN
address, with a self-signed certificate. The rest of the platform stays on loopback.
"""

import datetime as dt
import io
import ipaddress
from collections.abc import Mapping
from pathlib import Path

import psutil
import segno
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from rich.console import Console
from rich.text import Text

from edgora.deploy.setup.run_folder import write_secret
from edgora.wire.errors import Refused

_PRIVATE_NETWORKS = [ipaddress.IPv4Network(net) for net in ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")]
_PHYSICAL_PREFIXES = ("wl", "en", "eth")
"""Name prefixes of wireless and wired interfaces on Linux and macOS. Other interfaces are containers or tunnels."""
_VALID_FOR = dt.timedelta(days=397)
"""The lifetime of a certificate. Apple's browsers reject a longer one."""
_RENEW_BEFORE = dt.timedelta(days=30)
"""A certificate is replaced when less than this is left of its lifetime."""


def interface_addresses() -> dict[str, str]:
    """Map each non-loopback IPv4 address of this machine to its interface name. Sends no network traffic."""
    up = {name for name, state in psutil.net_if_stats().items() if state.isup}
    return {
        item.address: name
        for name, items in psutil.net_if_addrs().items()
        for item in items
        if name.partition(":")[0] in up  # a second address of eth0 may be called eth0:1
        and item.family.name == "AF_INET"
        and not ipaddress.ip_address(item.address).is_loopback
    }


def choose_address(wanted: str, interfaces: Mapping[str, str]) -> str:
    """Return the address for phones: `wanted`, or if that is "", a private address of this machine, wireless first.

    A public address is used only if `wanted` names it. Raises Refused if there is no suitable address.
    """
    available = ", ".join(f"{address} ({name})" for address, name in interfaces.items()) or "none but loopback"
    if wanted in interfaces or wanted.startswith("127."):  # loopback: to try it without a phone
        return wanted
    if wanted:
        raise Refused(f"{wanted!r} is not an IPv4 address of this machine", field="lan", fix=f"it has {available}")
    for prefix in _PHYSICAL_PREFIXES:
        for address, name in interfaces.items():
            if name.startswith(prefix) and any(ipaddress.IPv4Address(address) in net for net in _PRIVATE_NETWORKS):
                return address
    raise Refused(
        f"this machine is in no local network; its addresses: {available}",
        field="lan",
        fix="join the network that the phone is in, or name an address that the phone reaches: --lan ADDRESS",
    )


def phones_url(address: str, port: int) -> str:
    return f"https://{address}:{port}"


def ensure_certificate(folder: Path, address: str) -> Path:
    """Return the path of a PEM file with key and certificate for `address`, and create it if necessary.

    The file is reused until it nearly expires, so a phone that has accepted the certificate does not warn again.
    """
    path = folder / "phones" / f"{address}.pem"
    now = dt.datetime.now(dt.UTC)
    if path.exists():
        expiry = x509.load_pem_x509_certificate(path.read_bytes()).not_valid_after_utc
        if expiry > now + _RENEW_BEFORE:
            return path
    valid_from = now - dt.timedelta(days=1)  # the phone's clock may be behind
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "Edgora on this network")])
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())  # issuer = subject
        .not_valid_before(valid_from)
        .not_valid_after(valid_from + _VALID_FOR)
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(address))]), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .sign(key, hashes.SHA256())
    )
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    write_secret(path, secret + certificate.public_bytes(Encoding.PEM))
    return path


def print_invitation(url: str, interfaces: Mapping[str, str], progress: Console) -> None:
    """Print the URL for phones, a QR code on a terminal, and how to get past the certificate warning."""
    address = url.removeprefix("https://").partition(":")[0]

    def print_line(line: str) -> None:
        progress.print(line, highlight=False, soft_wrap=True)

    print_line(f"phones in this network: {url}")
    if progress.is_terminal:
        qr_code = io.StringIO()
        segno.make_qr(url).terminal(qr_code, border=2, compact=True)
        for line in qr_code.getvalue().splitlines():
            progress.print(Text(line, "bright_white on black"))
    print_line("The phone warns that the connection is not private: this machine signed its certificate itself.")
    print_line(f'Go on: "Advanced", "Proceed to {address}" (Android); "Show Details", "visit this website" (iPhone).')
    print_line("Everybody in this network can now open the page and send tasks; nothing else of Edgora listens there.")
    others = [f"{other} ({name})" for other, name in interfaces.items() if other != address]
    if others:
        print_line(f"If the phone finds nothing, name another address with --lan: {', '.join(others)}")
