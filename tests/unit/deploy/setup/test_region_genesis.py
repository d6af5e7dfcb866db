"""A scenario's consortium in a shared contract, and its genesis document."""

import pytest

from edgora.deploy.scenario import load
from edgora.deploy.setup.run_folder import Endpoint, generate_setup
from edgora.wire.chain.region import region_address
from edgora.wire.chain.settlement import market_address
from edgora.wire.consortium.genesis import Genesis, RegionGenesis, work_params
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Refused

HERE = Endpoint("http://127.0.0.1:1", "http://127.0.0.1:1")
PLACE = "0x5FbDB2315678afecb367f032d93F642f64180aa3"


def genesis(*settings: str) -> Genesis:
    return generate_setup(load(None, settings), [HERE] * 4, 1).genesis


@pytest.mark.parametrize("more", [(), ("work.least=21",), ("market.gas_price=2000000",)])
def test_the_document_names_the_shared_contract_and_is_read_again(more: tuple[str, ...]) -> None:
    made = genesis(f"chain.regions={PLACE}", *more)
    assert isinstance(made, RegionGenesis)
    assert made.regions.hex() == PLACE[2:].lower()
    assert made.market_address == region_address(made.regions, made.contract_parameters)
    read = Genesis.from_bytes(encode(made))
    assert (read, read.id, read.market_address) == (made, made.id, made.market_address)
    assert work_params(read) == work_params(genesis(*more))


def test_who_brings_the_contract_knows_its_address_before() -> None:
    made = genesis("chain.regions=new")
    assert isinstance(made, RegionGenesis)
    assert made.regions == market_address(made.deployer)


def test_an_address_with_a_slip_is_refused() -> None:
    with pytest.raises(Refused, match="wrong check sum"):
        load(None, [f"chain.regions={PLACE[:-1]}4"])
