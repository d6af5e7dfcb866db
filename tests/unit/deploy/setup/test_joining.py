"""A new seller checks what a node tells it before it pays anything, and passes it on to its processes."""

import dataclasses
import socket

import pytest
from msgspec.structs import replace

from edgora.adapters.net.loopback import free_port
from edgora.crypto.links import LinkKey
from edgora.deploy.launch.supervise import LaunchConfig, node_children
from edgora.deploy.setup.joining import check_answer, check_entry, private_url_warning, save_answer, saved_answer
from edgora.deploy.setup.run_folder import Endpoint, NodeKeys, write_home
from edgora.node.consensus_app import read_config
from edgora.node.host.settings import read_settings
from edgora.wire import rest
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused, Unavailable
from support.platforms.consortium import Consortium

GENESIS = Consortium().genesis
MEMBERS = [
    rest.Validator(
        server=i, address=f"0x{i:040x}", link_key=f"0x{LinkKey.derived(str(i)).spki.hex()}", endpoint=f"n{i}:7000"
    )
    for i in (0, 1, 2, 3, 9)
]


def answer(genesis=GENESIS, members=MEMBERS, **of_last):
    members = [*members[:-1], dataclasses.replace(members[-1], **of_last)]
    return rest.Joining(
        genesis=f"0x{encode(genesis).hex()}",
        members=members,
        validators=[1, 2, 3, 9],
        free_places=1,
        chain_block=1,
        engine_generation=2,
    )


def test_a_seller_dials_the_founders_and_the_later_validators_of_a_saved_answer(tmp_path):
    save_answer(answer(), GENESIS, tmp_path)
    _, links, later = check_answer(saved_answer(tmp_path), tmp_path, f"0x{GENESIS.id.hex().upper()}")
    write_home(tmp_path, NodeKeys.generate(), Endpoint("http://s:8100", "http://s:8100"))
    where = {"link_bind": "127.0.0.1:0", "listen": ":8100", "chain_rpc": ""}
    node_children(LaunchConfig(home=tmp_path, genesis=tmp_path, index=10, links=links, later_validators=later, **where))
    config = read_config(tmp_path / "consensus.toml")
    assert config.endpoints == ("n0:7000", "n1:7000", "n2:7000", "n3:7000")
    assert [(m.server, m.endpoint, m.link_key) for m in config.later_validators] == [
        (9, "n9:7000", LinkKey.derived("9").spki)
    ]


def test_both_processes_of_a_node_get_its_delays(tmp_path, monkeypatch):
    write_home(tmp_path, NodeKeys.generate(), Endpoint("http://s:8100", "http://s:8100"))
    where = {"links": ["n:7000"] * 4, "link_bind": "127.0.0.1:0", "listen": ":8100", "chain_rpc": ""}
    _, api = node_children(LaunchConfig(home=tmp_path, genesis=tmp_path, index=0, delays_ms=(0, 0.5, 9, 80), **where))
    for name, value in api.environment.items():
        monkeypatch.setenv(name, value)
    assert read_settings().delays_ms == read_config(tmp_path / "consensus.toml").delays_ms == (0, 0.5, 9, 80)


@pytest.mark.parametrize(
    "told",
    [
        answer(members=MEMBERS[1:]),
        answer(endpoint="no port"),
        answer(link_key="0x00"),
        answer(address="0x00"),
        answer(server=2**16),
        answer(genesis="text"),
        dataclasses.replace(answer(), chain_block=-1),
        dataclasses.replace(answer(), engine_generation=99),
    ],
)
def test_a_malformed_answer_is_refused(told, tmp_path):
    with pytest.raises(Refused, match="unusable"):
        check_answer(told, tmp_path, None)


async def test_nothing_is_paid_unless_there_is_room_and_a_quorum_is_reached():
    with socket.create_server(("127.0.0.1", 0)) as listening:
        ports = {True: listening.getsockname()[1], False: free_port()}

        def reaching(*servers):
            return answer(
                members=[dataclasses.replace(m, endpoint=f"127.0.0.1:{ports[m.server in servers]}") for m in MEMBERS]
            )

        await check_entry(reaching(1, 2, 9))
        with pytest.raises(Unavailable, match=f"validators at 127.0.0.1:{ports[False]}"):
            await check_entry(reaching(0, 1, 2))
        with pytest.raises(Refused, match="64 servers"):
            await check_entry(dataclasses.replace(reaching(1, 2, 9), free_places=0))


def test_another_consortium_than_the_named_or_the_joined_one_is_refused(tmp_path):
    other = answer(replace(GENESIS, min_stake_gwei=10**9))
    with pytest.raises(Refused, match=f"not to 0x{GENESIS.id.hex()}"):
        check_answer(other, tmp_path, f"0x{GENESIS.id.hex()}")
    save_answer(answer(), GENESIS, tmp_path)
    with pytest.raises(Refused, match=f"{tmp_path} to 0x{GENESIS.id.hex()}"):
        check_answer(other, tmp_path, None)


@pytest.mark.parametrize(
    ("own", "theirs", "warns"),
    [
        ("192.168.1.50", "8.8.8.8", True),
        ("192.168.1.50", "192.0.43.8", True),
        ("192.168.1.50", "10.0.0.1", True),
        ("100.64.0.9", "8.8.8.8", True),
        ("127.0.0.1", "10.0.0.1", True),
        ("[fd00::1]", "[2606:4700::1]", True),
        ("10.244.1.7", "10.96.0.1", False),
        ("127.0.0.1", "127.0.0.1", False),
        ("8.8.4.4", "10.0.0.1", False),
    ],
)
def test_a_private_url_is_warned_of_if_the_validators_are_elsewhere(own, theirs, warns):
    """Nothing is sent to these addresses."""
    members = [dataclasses.replace(member, endpoint=f"{theirs}:7000") for member in MEMBERS]
    assert ("Behind NAT" in private_url_warning(f"http://{own}:8100", answer(members=members))) is warns
