"""Old names cost today's code nothing, and what they name is what today's names name."""

import importlib
import pickle
import subprocess
import sys
from unittest import mock

import pytest

from edgora.ledger.recovery import sync
from edgora.market.model import gas
from released import missing, pickles
from released.signatures import sources
from unit.ledger.harness import Solo
from unit.market.world import World


def test_ledger_and_market_take_core_under_their_old_module_names():
    from edgora.ledger.sync import own_status
    from edgora.market.stakes import min_remaining_stake

    state = Solo().replica._state
    assert own_status(core=state) == own_status(state) == sync.own_status(state)
    market = World().market
    assert market.core is market.execution
    assert min_remaining_stake(core=market.core, server=market.server(0)) > 0
    with pytest.raises(TypeError, match="core is the old name of replica"):
        own_status(core=state, replica=state)


def test_ledger_and_market_call_no_wrapper_and_look_up_no_lazy_name():
    """Python does not specialise attribute reads on a module that has a `__getattr__`."""
    for name in sources():
        if name.startswith(("edgora.ledger.", "edgora.market.")):
            values = vars(importlib.import_module(name))
            assert "__getattr__" not in values
            assert [key for key, value in values.items() if "released" in getattr(value, "__dict__", ())] == []


def test_a_class_is_one_object_under_all_its_names():
    from edgora.market.core import Core
    from edgora.market.model.execution import Execution
    from edgora.wire.market import Instance, OfferFlag
    from edgora.wire.market.transactions import RoundInstance

    assert (Core, Instance) == (Execution, RoundInstance)
    assert OfferFlag.LOCK_LANE is OfferFlag["LOCK_LANE"] is OfferFlag.BY_LOCK
    assert list(OfferFlag).count(OfferFlag.BY_LOCK) == 1


def test_pickles_with_old_names_open():
    from edgora.ledger.sync import behind_target
    from edgora.market.model.execution import Execution

    assert pickle.loads(b"cedgora.market.core\nCore\n.") is Execution
    assert pickle.loads(pickle.dumps(behind_target)) is behind_target


@pytest.mark.parametrize("release", missing.OFFERED)
def test_what_a_release_pickled_opens_with_todays_fields(release):
    assert pickle.loads((missing.HERE / f"values_{release}.pickle").read_bytes()) == pickles.values()


def test_patching_an_old_module_name_patches_the_module():
    with mock.patch("edgora.market.gas.max_task_cost", return_value=7):
        assert World().market.max_task_cost(None) == 7
    assert not isinstance(gas.max_task_cost, mock.Mock)
    assert not hasattr(gas.max_task_cost, "released")


def test_a_star_import_gives_the_old_names():
    names = {}
    exec("from edgora.market.rounds import *", names)
    assert names["Book"] is names["RoundCache"]


@pytest.mark.slow
def test_a_moved_module_is_an_attribute_of_its_package():
    program = """
import edgora.client
assert edgora.client.flow is edgora.client.tasks.flow
assert edgora.wire.codec.encode(1) == bytes([1])
assert edgora.wire.market.Offer and edgora.client.session.Session
assert not hasattr(edgora.client, "flaw")
"""
    subprocess.run([sys.executable, "-c", program], check=True)
