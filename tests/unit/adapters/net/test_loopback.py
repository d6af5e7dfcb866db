"""Ports for servers that start a little later: each is given once, below the range of outgoing connections."""

import os
import random
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from edgora.adapters.net.loopback import describe_listener, free_port, is_port_free


def test_a_port_is_given_once_and_can_be_listened_on() -> None:
    ports = []
    for _ in range(300):
        random.seed(7)  # what a test or a scenario seeds has no say
        ports.append(free_port())
    assert len(set(ports)) == len(ports)
    with socket.socket() as server:
        server.bind(("127.0.0.1", ports[-1]))
        server.listen()


@pytest.mark.linux("abstract sockets")
def test_no_other_process_is_given_it() -> None:
    """Its server may take a while to start."""
    port = free_port()
    ask = f"from edgora.adapters.net import loopback as it; it._LOW = it._HIGH = {port}; it.free_port()"
    other = subprocess.run([sys.executable, "-c", ask], capture_output=True, text=True, check=False)
    assert f"no free port between {port} and {port}" in other.stderr


@pytest.mark.linux("/proc")
def test_no_outgoing_connection_takes_it() -> None:
    lowest = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    assert all(1_024 < free_port() < lowest for _ in range(50))


def test_a_taken_port_names_its_process() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert not is_port_free(port)
        assert describe_listener(port).startswith(f"process {os.getpid()} (")
    assert is_port_free(port)
