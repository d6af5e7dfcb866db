"""The shims that are more than an alias do what the release did."""

import asyncio
import copy
import pickle
from types import SimpleNamespace
from typing import Protocol

import msgspec
import numpy as np
import pytest

from edgora.adapters.blob_files import BlobFiles
from edgora.adapters.link_frames import EgressQueue
from edgora.adapters.rpc_chain import RpcChain
from edgora.adapters.sqlite_store import SqliteStore
from edgora.allocator.allocd.worker import AllocatorWorker
from edgora.allocator.learn.network import Perceptron
from edgora.allocator.privacy.afterstate import Afterstate
from edgora.allocator.privacy.exact import Miner
from edgora.allocator.privacy.model import Constants, Params, make
from edgora.allocator.privacy.problem import PRIVACY
from edgora.allocator.privacy.solution import Score
from edgora.client.session import Session
from edgora.ports.blobs import Room
from edgora.ports.store import StoredBlock
from edgora.wire.errors import TooMany
from edgora.wire.ledger import Block, Certificate, Header, Phase, Vote
from edgora.wire.pbft import Lane, SignedVote


def test_structs_take_their_fields_in_the_released_order():
    options = Afterstate(0.5, 0.75, 3)
    assert options == Afterstate(discount=0.5, decay=0.75, copies=3)
    assert pickle.loads(pickle.dumps(options)) == copy.deepcopy(options) == options
    assert msgspec.json.decode(msgspec.json.encode(options), type=Afterstate) == options
    score = Score("privacy", "mine", True, True, 1.0, 2.0, 0.5, {}, ["late"])
    assert (score.bound, score.score, score.problems) == (2.0, 0.5, ["late"])
    with pytest.raises(TypeError):
        Afterstate(0.5, discount=0.5)
    with pytest.raises(TypeError):
        Afterstate(*range(9))


def test_the_privacy_model_takes_its_released_constants():
    constants = Constants(100.0, 300.0, 50.0, 150.0, 5.0, D_ref=2e5)
    assert (constants.B, constants.E_0, Constants.D_ref) == (300.0, constants.e_l * 2e5, 1e5)
    assert pickle.loads(pickle.dumps(constants)) == constants
    params = Params("literal", None, sigma=0.5)
    assert (params.usage, params.C, make(params=params).constants.sigma) == ("literal", None, 0.5)
    assert PRIVACY.learning.train


def test_a_miners_tables_optimise_any_reward():
    miner = Miner(make())
    assert miner.relative(2 * miner.metric("reward"), 1e-6)[0] == pytest.approx(2 * miner.optimum[0], rel=1e-3)


def test_keccak_takes_its_argument_by_the_name_of_either_release():
    from edgora.wire.hashing import keccak

    digest = bytes.fromhex("4e03657aea45a94fc7d47ba826c8d667c0d1e6e33a64a036ec44f58fa12d6c45")
    assert keccak(b"abc") == keccak(input=b"abc") == keccak(data=b"abc") == digest


def test_prepared_is_the_protocol_of_all_miners_and_makes_the_papers():
    from edgora.allocator.privacy.mining import PrivacyMiner
    from edgora.ue.miner import Prepared

    class Own(Prepared):
        def should_offload(self, observation):
            return True

    class OwnProtocol(Prepared, Protocol):
        pass

    assert Own().should_offload(None)
    assert not isinstance(Own(), PrivacyMiner)
    instance = make()
    made = Prepared(instance, policy="mine")
    assert (type(made), made.instance, made.policy) == (PrivacyMiner, instance, "mine")


def test_a_perceptron_is_made_of_pairs():
    network = Perceptron([(np.array([[1.0], [-1.0]]), np.zeros(2)), (np.ones((1, 2)), np.ones(1))])
    assert network(np.array([[-3.0]])).tolist() == [[4.0]]
    assert network.layers[0][0].shape == (1, 2)


def test_old_keywords_and_positions_reach_todays_arguments():
    queue = EgressQueue()
    queue.push(lane=Lane.SYNC, data=b"frame")
    assert queue.take(Lane.SYNC, 100) == b"frame"
    with pytest.raises(TypeError):
        queue.take(lane=Lane.SYNC, traffic=Lane.SYNC, octets=1)
    session = Session(["http://node"], None, b"genesis", None, None, True, {"a": "b"})
    assert (session.pinned, session.inside, session.headers) == (b"genesis", True, {"a": "b"})


async def test_both_forms_of_slash_make_the_same_transaction():
    class Recording(RpcChain):
        async def transact(self, key, *call):
            return call

    chain = Recording("http://127.0.0.1:1", bytes(20))  # never connects
    votes = [SignedVote(Vote(Phase.COMMIT, 1, 2, 3, bytes([n]) * 32), bytes([n]) * 65) for n in (1, 2)]
    pairs = [(signed.vote.block_hash, signed.signature) for signed in votes]
    expected = ("slash", Phase.COMMIT, 1, 2, 3, *pairs[0], *pairs[1])
    assert await chain.slash(None, Phase.COMMIT, 1, 2, 3, *pairs) == await chain.slash(None, *votes) == expected
    await chain.close()


def test_blob_files_keep_a_quota(tmp_path):
    blobs = BlobFiles(tmp_path, {Room.INPUTS: 10})
    blobs.put(Room.INPUTS, b"a", bytes(6))
    blobs.put(Room.INPUTS, b"a", bytes(10))
    with pytest.raises(TooMany):
        blobs.put(Room.INPUTS, b"b", bytes(1))
    blobs.close()


def test_a_store_takes_a_late_certificate(tmp_path):
    zero = bytes(32)
    header = Header(0, 1, zero, zero, 0, 0, zero, zero, 0, zero, 1_000, bytes(20))
    commit, prepare = (
        Certificate(Vote(p, 0, 0, 1, header.hash), 1, (bytes(65),)) for p in (Phase.COMMIT, Phase.PREPARE)
    )
    with SqliteStore(tmp_path / "blocks.sqlite", zero) as store:
        store.append(StoredBlock(Block(header, ()), None, (), zero), [])
        with pytest.raises(ValueError, match="no stored block"):
            store.add_certificate(prepare)
        store.add_certificate(commit)
        assert store.certificate_from(1) == (1, commit)
        assert store.snapshot() is None


async def test_a_stopped_worker_returns_and_closes_its_engine():
    closed = asyncio.Event()

    async def take(*_, **__):
        worker.stop()
        return []

    async def close():
        closed.set()

    engine = SimpleNamespace(policy="mine", start=lambda: asyncio.sleep(0), close=close)
    worker = AllocatorWorker(SimpleNamespace(take=take), 0, engine)
    await worker.run()
    assert closed.is_set()
