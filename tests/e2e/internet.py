"""Hosts on one machine that reach each other through a slow network that loses packets: one network namespace each.

Each host has a network of its own, 10.0.N.0/24 and fd00:N::/64. A process in a namespace of its own carries the packets
between them, through a TUN device of each host. It needs root, `ip` and /dev/net/tun.

    python -m e2e.internet DELAY_MS LOSS DEVICE...      the carrier; host N has the Nth device
"""

import asyncio
import contextlib
import ctypes
import fcntl
import os
import random
import shutil
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Self

__all__ = ["Internet", "missing"]

_TUNSETIFF, _TUN_WITHOUT_HEADER = 0x400454CA, 0x1001


def missing() -> str:
    """What this machine lacks for it; nothing if it will do."""
    if os.geteuid():
        return "only root makes network namespaces"
    if shutil.which("ip") is None:
        return "there is no `ip`: apt install iproute2"
    if (
        shutil.which("unshare")
        and subprocess.run(("unshare", "--net", "true"), check=False, capture_output=True).returncode
    ):
        return "this container may not make network namespaces"
    return "" if Path("/dev/net/tun").exists() else "there is no /dev/net/tun"


def _ip(*words: str) -> None:
    subprocess.run(("ip", *words), check=True)


class Internet:
    """names: of the hosts. Each of them finds the others by name; those in `only_v6` have no other address there."""

    def __init__(self, names: Sequence[str], *, delay_ms: int, loss: float, only_v6: Sequence[str] = ()) -> None:
        mark = f"edgora{os.getpid()}"
        self._spaces = {name: f"{mark}-{i}" for i, name in enumerate(names)}
        self._between = f"{mark}-net"
        self._arguments = (str(delay_ms), str(loss), *(f"tun{i}" for i in range(len(names))))
        lines = ["127.0.0.1 localhost", "::1 localhost"]
        lines += [f"fd00:{i}::1 {name}" for i, name in enumerate(names)]
        lines += [f"10.0.{i}.1 {name}" for i, name in enumerate(names) if name not in only_v6]
        self._hosts = "\n".join(lines) + "\n"
        self._carrier: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        try:
            self._begin()
        except BaseException:
            self.__exit__()
            raise
        return self

    def _begin(self) -> None:
        _ip("netns", "add", self._between)
        self._carrier = subprocess.Popen(
            ("ip", "netns", "exec", self._between, sys.executable, __file__, *self._arguments), stdout=subprocess.PIPE
        )
        assert self._carrier.stdout is not None
        assert self._carrier.stdout.readline() == b"ready\n"
        for i, space in enumerate(self._spaces.values()):
            _ip("netns", "add", space)
            folder = Path("/etc/netns", space)
            folder.mkdir(parents=True)
            (folder / "hosts").write_text(self._hosts)
            _ip("-n", self._between, "link", "set", f"tun{i}", "netns", space, "name", "wan")
            _ip("-n", space, "address", "add", f"10.0.{i}.1/24", "dev", "wan")
            _ip("-n", space, "address", "add", f"fd00:{i}::1/64", "dev", "wan", "nodad")
            for device in ("lo", "wan"):
                _ip("-n", space, "link", "set", device, "up")
            _ip("-n", space, "route", "add", "default", "dev", "wan")
            _ip("-n", space, "-6", "route", "add", "default", "dev", "wan")

    def on(self, name: str) -> tuple[str, ...]:
        """What goes before a command, so that it runs on that host."""
        return ("ip", "netns", "exec", self._spaces[name])

    def listener(self, name: str, port: int) -> socket.socket:
        """Return a socket of this process that listens on that host."""

        def listen() -> socket.socket:
            with Path("/var/run/netns", self._spaces[name]).open("rb") as space:
                if ctypes.CDLL(None, use_errno=True).setns(space.fileno(), 0):
                    raise OSError(ctypes.get_errno(), "setns failed")
            return socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True)

        with ThreadPoolExecutor(1) as thread:  # only this thread enters the namespace, and ends there
            return thread.submit(listen).result()

    def outage(self, seconds: float) -> None:
        """Lose every packet for so long, without a word to its sender."""
        assert self._carrier is not None
        self._carrier.send_signal(signal.SIGUSR1)
        time.sleep(seconds)
        self._carrier.send_signal(signal.SIGUSR2)

    def off(self, name: str) -> None:
        """The host loses its power: whatever runs there is killed, and nobody answers for it."""
        _ip("-n", self._spaces[name], "link", "set", "wan", "down")
        self._kill(self._spaces[name])

    @staticmethod
    def _kill(space: str) -> None:
        running = subprocess.run(("ip", "netns", "pids", space), check=False, capture_output=True)
        for pid in running.stdout.split():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)

    def __exit__(self, *_: object) -> None:
        for space in self._spaces.values():
            self._kill(space)
        if self._carrier is not None:
            self._carrier.kill()
            self._carrier.communicate()
        for space in (self._between, *self._spaces.values()):
            subprocess.run(("ip", "netns", "delete", space), check=False, stderr=subprocess.DEVNULL)
            shutil.rmtree(Path("/etc/netns", space), ignore_errors=True)


def _device(name: str) -> int:
    file = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(file, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _TUN_WITHOUT_HEADER))
    return file


def _host_of(packet: bytes) -> int:
    """The third octet of an IPv4 destination, the second group of an IPv6 one."""
    return packet[18] if packet[0] >> 4 == 4 else int.from_bytes(packet[26:28], "big")


async def _carry(delay_s: float, loss: float, devices: Sequence[int]) -> None:
    loop = asyncio.get_running_loop()
    outage = asyncio.Event()
    loop.add_signal_handler(signal.SIGUSR1, outage.set)
    loop.add_signal_handler(signal.SIGUSR2, outage.clear)

    def arrive(device: int, packet: bytes) -> None:
        with contextlib.suppress(OSError):  # that host is off, or busy: the packet is lost
            os.write(device, packet)

    def leave(device: int) -> None:
        packet = os.read(device, 65_536)
        host = _host_of(packet)
        if host < len(devices) and random.random() >= loss and not outage.is_set():
            loop.call_later(delay_s, arrive, devices[host], packet)

    for device in devices:
        loop.add_reader(device, partial(leave, device))
    print("ready", flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(_carry(float(sys.argv[1]) / 1000, float(sys.argv[2]), [_device(name) for name in sys.argv[3:]]))
