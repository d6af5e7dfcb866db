"""Read from the environment which proxy a URL goes through, and which certificate authorities to trust.

The variables mean what they mean to curl. httpx2 can read them too, but it sends loopback through the proxy, and a
setting that it cannot use fails every client, also one that would never have used it.
"""

import ipaddress
import os
import socket
import ssl
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import NamedTuple
from urllib.parse import urlsplit
from urllib.request import getproxies, proxy_bypass

import httpx2

from edgora.wire.errors import Refused
from edgora.wire.urls import shown_url

CA_VARIABLES = ("SSL_CERT_FILE", "SSL_CERT_DIR", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")


class Proxy(NamedTuple):
    """A forward proxy, and the variable that names it. `url` may hold a password; `str` and `repr` leave it out."""

    url: str
    variable: str

    def __repr__(self) -> str:
        return f"the proxy {shown_url(self.url)} ({self.variable})"


def proxy_for(url: str) -> Proxy | None:
    """Return the proxy through which to reach `url`, or None to connect directly."""
    parts = urlsplit(url)
    host = (parts.hostname or "").rstrip(".")
    if is_loopback(host):
        return None
    settings = getproxies()  # without variables, the system's settings on macOS and Windows
    kind = next((kind for kind in (parts.scheme, "all") if settings.get(kind, "").strip()), None)
    if kind is None:
        return None
    port = parts.port or (443 if parts.scheme == "https" else 80)
    exceptions = settings.get("no", "").lower().replace(",", " ").split()
    if any(_covers(entry, host, port) for entry in exceptions) or proxy_bypass(host):
        return None
    scheme, _, address = settings[kind].strip().rpartition("://")
    scheme = {"": "http", "socks": "socks5"}.get(scheme.lower(), scheme.lower())  # GNOME writes `socks://`
    variable = f"{kind}_proxy"
    return Proxy(f"{scheme}://{address}", variable if variable in set(os.environ) else variable.upper())


def child_environment() -> dict[str, str]:
    """Return the environment for a program that downloads for us, such as pip: it too reaches this machine directly."""
    exceptions = getproxies().get("no", "")
    has_proxy = any(name.lower() in {"http_proxy", "https_proxy", "all_proxy"} for name in os.environ)
    if not has_proxy or exceptions == "*":  # on macOS and Windows, `no_proxy` alone would hide the system's settings
        return dict(os.environ)
    return {**os.environ, "no_proxy": f"{exceptions},localhost,127.0.0.0/8,::1"}


def run_child(
    command: Sequence[str], environment: Mapping[str, str], timeout_s: float | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a tool such as pip, which can ask nothing, and return its output as text. Raises TimeoutExpired."""
    return subprocess.run(
        command,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        errors="replace",
        check=False,
        env=environment,
        timeout=timeout_s,
    )


def is_loopback(host: str) -> bool:
    """Return whether a host's name or address can only mean this machine. No name is looked up."""
    address = _address(host)
    if address is None:
        return host == "localhost" or host.endswith(".localhost")  # RFC 6761
    return address.is_loopback or address.is_unspecified  # servers print 0.0.0.0, and people paste it


def _address(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    with suppress(OSError, ValueError):
        if ":" not in host:
            return ipaddress.IPv4Address(socket.inet_aton(host))  # takes 127.1 too, as connecting does
        address = ipaddress.IPv6Address(host)
        return address.ipv4_mapped or address
    return None


def _covers(entry: str, host: str, port: int) -> bool:
    """Return whether an entry of NO_PROXY covers a host: `*`, a domain, an address or a network, each with any port."""
    entry = entry.rpartition("://")[2].rstrip("/")
    if entry.count(":") == 1 or "]:" in entry:
        entry = entry.removesuffix(f":{port}")
    if entry == "*":
        return True
    if (address := _address(host)) is None:
        return f".{host}".endswith("." + entry.lstrip("*").strip("."))
    try:
        return address in ipaddress.ip_network(entry.strip("[]"), strict=False)
    except ValueError:
        return False


def tls_context() -> ssl.SSLContext:
    """Return a shared context that trusts the system's authorities and those in `CA_VARIABLES`. Raises Refused.

    They add up, because a node may need a private authority for its peers and a public one for the chain's provider.
    """
    return _load_authorities(tuple(os.environ.get(variable, "") for variable in CA_VARIABLES))


@cache  # loading takes 30 ms, too long for 1,000 clients to repeat
def _load_authorities(settings: tuple[str, ...]) -> ssl.SSLContext:
    context = httpx2.create_ssl_context(trust_env=False)
    if any(settings):
        accept_private_authorities(context)
    for setting in dict.fromkeys(filter(None, settings)):  # they often name the same file
        variable = CA_VARIABLES[settings.index(setting)]
        try:
            if variable == "SSL_CERT_DIR" or os.path.isdir(setting):  # noqa: PTH112 - may be a list
                context.load_verify_locations(capath=setting)
            else:
                context.load_verify_locations(cafile=setting)
        except OSError as error:
            cause = (
                "holds no certificate in PEM"
                if isinstance(error, ssl.SSLError)
                else f"cannot be read: {error.strerror}"
            )
            fix = "name a file with your authority's certificate in PEM, or unset the variable"
            raise Refused(f"{variable} is {setting}, which {cause}", field=variable, fix=fix) from None
    return context


def accept_private_authorities(context: ssl.SSLContext) -> None:
    """Stop demanding the extensions that `openssl req -x509` leaves out. Signatures, names and dates are still checked."""
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
