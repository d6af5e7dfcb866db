"""What a client is quoted from the servers' adverts: driven by hand against one scripted node."""

from dataclasses import replace
from typing import Any

import pytest
from msgspec import structs

from edgora.client.account.orders import Order, Quote
from edgora.client.account.quoting import most_fuel, quote
from edgora.client.account.session import Session
from edgora.client.keys.trust import Trust, Untrusted, hex0x
from edgora.client.keys.wallet import Wallet
from edgora.client.network.steps import Reply
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey
from edgora.wire import rest
from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused, RuleRefused, Unavailable
from edgora.wire.market.gas import PricedParams
from unit.client.certified import WORLD, listed
from unit.client.scripted import Nodes, Played, play, status

HASH, ADDRESS = "0x" + 64 * "0", "0x" + 40 * "0"
NODE = "http://node0"
WALLET = Wallet(SigningKey.derived("asker"), SealingKey.generate())
LIMITS = rest.Limits(
    fuel=10**9,
    desired_ms=60_000,
    input_octets=2**20,
    output_octets=2**20,
    memory_pages=64,
    module_octets=2**20,
    deadline_ms=600_000,
    tasks_per_ue=8,
    tx_octets=16_384,
    txs_per_request=16,
    requests_per_s=100,
    burst=100,
)
INFO = rest.Info(
    version="1",
    time_ms=1_000,
    height=5,
    header_time_ms=900,
    epoch=0,
    server=0,
    consortium_id=1,
    genesis_id=HASH,
    genesis=hex0x(encode(WORLD.genesis)),
    chain_id=1,
    market_address=ADDRESS,
    validators=[ADDRESS] * 4,
    quorum=1,
    chain_seen=True,
    development=True,
    limits=LIMITS,
    rules=rest.Rules(version=10, newest=10, upcoming=None, approvals=[]),
    membership=rest.Membership(can_change=True, validators=[], upcoming=None, proposed=[]),
    max_credit=10**9,
    params=rest.MarketParams(
        **(dict.fromkeys(rest.MarketParams.__slots__, 0) | {"prefer": "", "audit_pay": "0", "audit_max_ms": 5_000})
    ),
    consensus=rest.ConsensusParams(**dict.fromkeys(rest.ConsensusParams.__slots__, 0)),
)


def server(index: int, ask: int = 100, live: bool = True, keys: bool = True) -> rest.Server:
    url = f"http://node{index}"
    metadata = ServerMetadata(url, url, WALLET.sealing.public.spki, b"")
    document = rest.KeyDocument(
        document=hex0x(encode(metadata)),
        meta_hash=hex0x(metadata.hash),
        signer=ADDRESS,
        rsa_spki="0x",
        link_key="0x",
        public_url=url,
        network_url=url,
    )
    return rest.Server(
        id=index,
        signer=hex0x(WORLD.signing[index % 4].address),
        meta_hash=hex0x(metadata.hash),
        live=live,
        bonded=True,
        credit=10**9,
        used=0,
        tasks=index,
        earned="0",
        advert=rest.Advert(speed=10**8, capacity=10**9, slots=1, ask=ask, uplink=10**6, forward="0", until_ms=10_000),
        reputation=rest.Reputation(desired_ms=0, actual_ms=0, done=0, late=0, failed=0, disputed=0, score=None),
        keys=document if keys else None,
        position_m=None,
    )


SHORT_PRICE = 5_000_000
"""Only a short offer holds a price as high as this."""
ORDER = Order(module=b"", plaintext=b"", fuel_limit=10**6, output_octets=1, memory_pages=1, verify=False, servers="any")


def asker(*nodes: str, gas_price: int = 0) -> Session:
    """A client that knows the consortium already. gas_price: what its users pay, though its signatures name a free one."""
    trust = Trust(WORLD.genesis)
    if gas_price:
        trust.genesis = structs.replace(WORLD.genesis, market=PricedParams(gas_price=gas_price))
    return Session(list(nodes or (NODE,)), WALLET, trust=trust, info=INFO)


def node(servers: rest.ServerList) -> Nodes:
    """One that lists these servers."""
    answers: dict[str, Any] = {"/v1/info": INFO, "/v1/servers?read=certified": servers, "/v1/status": status()}
    return lambda step: answers.get(step.url[step.url.index("/v1") :], Reply(404, b""))


def asked_for(servers: list[rest.Server], gas_price: int = 0, **wishes: Any) -> Played:
    return play(quote(asker(gas_price=gas_price), replace(ORDER, **wishes)), node(listed(servers)))


def quoted(servers: list[rest.Server], **wishes: Any) -> Quote:
    return asked_for(servers, **wishes).value()


def test_the_price_is_the_lowest_that_an_honest_server_accepts() -> None:
    asks = [server(0, ask=140), server(1, ask=100), server(2, ask=120), server(3, ask=900, live=False)]
    found = quoted(asks)
    assert (found.price, found.servers, found.source) == (120, 2, 0), "one of four may lie: two have to accept it"
    assert quoted(asks, max_price=110).price == 100
    fast = replace(server(1, ask=500), advert=replace(server(1, ask=500).advert, speed=10**9))
    assert (
        quoted([server(0), fast, server(2), server(3)], fuel_limit=4 * 10**8, patience_ms=2_000, max_price=600).price
        == 500
    )


def test_an_absurd_ask_moves_no_price() -> None:
    asks = [server(0, ask=100), server(1, ask=10**6), server(2, ask=110)]
    assert quoted(asks).price == 110
    assert quoted(asks[:2]).price == 100
    room = [replace(found, credit=10**6) for found in (asks[0], asks[2])]
    with pytest.raises(Refused, match="asks 1000000 gwei/Mfuel, above 220") as refused:
        quoted([asks[1], *room], fuel_limit=10**7)
    assert refused.value.fix == "offer at least 1000000 gwei/Mfuel"


@pytest.mark.parametrize(
    "forged",
    [
        lambda server: {"advert": replace(server.advert, ask=10**6)},
        lambda _: {"live": False},
        lambda _: {"credit": 1},
        lambda server: {"keys": replace(server.keys, public_url="http://elsewhere", rsa_spki="0x00")},
    ],
)
def test_what_a_node_says_of_a_server_counts_only_as_far_as_it_is_certified(forged: Any) -> None:
    honest = [server(number) for number in range(4)]
    told = listed(honest)
    lied = replace(told, items=[replace(item, **forged(item)) for item in told.items])
    assert play(quote(asker(), ORDER), node(lied)).value() == play(quote(asker(), ORDER), node(told)).value()


def test_a_node_that_proves_nothing_is_refused_and_another_one_is_asked() -> None:
    cheap, dear = listed([server(0, ask=10), server(1, ask=10)]), listed([server(0, ask=100), server(1, ask=100)])
    forged = replace(dear, proof=cheap.proof[:-2] + "00")
    missing = replace(dear, items=[*dear.items, server(9)])
    for lie in (forged, missing):
        with pytest.raises(Untrusted):
            play(quote(asker(), ORDER), node(lie)).value()
        both = lambda step, lie=lie: node(cheap if step.url.startswith(NODE) else lie)(step)
        assert play(quote(asker("http://liar", NODE), ORDER), both).value().price == 10


def test_a_list_of_servers_without_a_proof_is_not_believed() -> None:
    unproven = replace(listed([server(number) for number in range(4)]), proof=None)
    seen = play(quote(asker(), ORDER), node(unproven))
    assert isinstance(seen.error, Refused)


def test_a_price_that_nobody_takes_is_refused_with_everybodys_reason() -> None:
    with pytest.raises(Refused, match=r"server 0 asks 100 .* server 1 asks 140"):
        quoted([server(0, ask=100), server(1, ask=140)], price=90)


def test_a_wished_source_is_taken() -> None:
    assert quoted([server(0), server(1)], source=1).source == 1


def test_a_wished_source_that_is_not_live_is_refused() -> None:
    with pytest.raises(Refused, match="server 1 is not live") as refused:
        quoted([server(0), server(1, live=False)], source=1)
    assert refused.value.field == "source"


def test_a_wished_source_whose_keys_the_node_still_lacks_is_worth_another_try() -> None:
    with pytest.raises(Unavailable, match="no key document of server 1") as missing:
        quoted([server(0), server(1, keys=False)], source=1)
    assert (missing.value.field, missing.value.fix) == ("source", "ask again in a few seconds")


def test_a_live_server_is_waited_for_and_the_wait_is_told() -> None:
    seen = asked_for([server(0, live=False)])
    with pytest.raises(Unavailable, match="no server takes tasks now"):
        seen.value()
    assert seen.clock_ms >= 30_000
    assert seen.told == ["no server takes tasks now"]


@pytest.mark.parametrize(
    ("wish", "field"),
    [
        ({"plaintext": bytes(LIMITS.input_octets + 1)}, "input"),
        ({"module": bytes(LIMITS.module_octets + 1)}, "module"),
        ({"output_octets": LIMITS.output_octets + 1}, "output_octets"),
        ({"memory_pages": LIMITS.memory_pages + 1}, "memory_pages"),
        ({"patience_ms": 9}, "deadline"),
        ({"patience_ms": 0}, "deadline"),
        ({"fuel_limit": 0}, "fuel_limit"),
        ({"output_octets": -1}, "output_octets"),
        ({"memory_pages": -1}, "memory_pages"),
    ],
)
def test_what_the_ledger_refuses_is_refused_before_anything_is_paid(wish: dict[str, Any], field: str) -> None:
    with pytest.raises(Refused, match=r"at most|quickest|or more") as refused:
        quoted([server(0), server(1)], **wish)
    assert refused.value.field == field


def test_a_task_may_be_as_large_as_enough_servers_can_audit() -> None:
    def selling(speed: int, index: int) -> rest.Server:
        return replace(server(index), advert=replace(server(index).advert, speed=speed))

    sellers = [selling(speed, index) for index, speed in enumerate((10**8, 10**6, 4 * 10**7, 10**5))]
    most = play(most_fuel(asker()), node(listed(sellers))).value()
    assert most == 5 * 4 * 10**7, "of four servers two must agree, and an audit takes 5 s at most"
    assert quoted(sellers, fuel_limit=most).fuel_limit == most
    with pytest.raises(Refused, match="1 servers could audit"):
        quoted(sellers, fuel_limit=most + 40, price=SHORT_PRICE)


def test_a_server_that_is_away_has_no_room() -> None:
    small = [replace(server(index), credit=10**6) for index in range(3)]
    assert play(most_fuel(asker()), node(listed([*small, server(3, live=False)]))).value() == 10**6
    nobody = [server(index, live=False) for index in range(4)]
    with pytest.raises(Unavailable, match="no server takes tasks now"):
        play(most_fuel(asker()), node(listed(nobody))).value()


def test_what_would_help_is_said_and_nothing_else() -> None:
    with pytest.raises(Refused, match="may hold 1000000000 fuel") as dear:
        quoted([server(0), server(1)], fuel_limit=2 * 10**9)
    assert (dear.value.field, "at most 1000000000 fuel" in dear.value.fix) == ("fuel_limit", True)
    assert "raise" not in dear.value.fix
    with pytest.raises(Refused) as cheap:
        quoted([server(0, ask=100), server(1, ask=140)], price=90)
    assert (cheap.value.field, cheap.value.fix) == ("price", "offer at least 100 gwei/Mfuel")
    with pytest.raises(Refused, match="0 servers could audit") as long:
        quoted([server(0), server(1)], fuel_limit=6 * 10**8, price=SHORT_PRICE)
    assert "at most 500000000 fuel" in long.value.fix
    assert quoted([server(0), server(1)], fuel_limit=6 * 10**8, auditable=False).servers == 2


def test_where_gas_costs_money_the_quote_has_it() -> None:
    servers = [server(0), server(1)]
    free, priced = quoted(servers), quoted(servers, gas_price=1_000)
    assert (free.settling, free.maximum) == (0, 2 * 10**11)
    assert (priced.settling, priced.maximum) == (103_924 * 10**6, 2 * 10**11 + priced.settling)
    with pytest.raises(RuleRefused, match=r"settling it takes 133\.4 gwei in a batch of 100") as small:
        quoted(servers, gas_price=10_000, fuel_limit=20, price=SHORT_PRICE)
    assert (small.value.rule, small.value.field) == ("TASK_TOO_SMALL", "price")
    assert "gwei/Mfuel" in small.value.fix
    assert quoted(servers, gas_price=10_000, fuel_limit=27, price=SHORT_PRICE).run_ms == 0
    with pytest.raises(RuleRefused, match="a lock cannot"):
        quoted(servers, gas_price=1_000, lock=True)


def test_a_checked_task_needs_two_live_servers_of_four() -> None:
    one_live = [server(index, live=index == 0) for index in range(4)]
    with pytest.raises(Unavailable, match="2 trusted servers must be live and able to run it, and 1 are") as shortage:
        quoted(one_live, verify=None)
    assert "verify=False" in shortage.value.fix
    assert quoted(one_live).servers == 1
    assert quoted([server(index, live=index < 2) for index in range(4)], verify=None).runs == 2
