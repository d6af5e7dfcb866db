"""A program written against release 398c6e2. It calls the names that `edgora.compat` brings back with code of its own.

Each function returns what it saw. values_398c6e2.json has what the release returned: to write it again, run this file
with the release's folders in PYTHONPATH, and with torch.
"""

import asyncio
import json
import pickle
import tempfile
from pathlib import Path

import numpy as np

VALUES = Path(__file__).with_name("values_398c6e2.json")
PARTS = {}


def part(function):
    PARTS[function.__name__] = function
    return function


def flattened(value):
    """Return the numbers and texts in a nested value. Arrays give their shape, kind and a few weighted sums."""
    if isinstance(value, np.ndarray):
        sums = [float(value.ravel() @ np.cos(k * np.arange(value.size))) for k in range(3)]
        return [f"{value.dtype}{list(value.shape)}", *sums]
    if isinstance(value, dict):
        return flattened(sorted(value.items()))
    if isinstance(value, list | tuple):
        return [leaf for item in value for leaf in flattened(item)]
    if isinstance(value, bytes):
        return [value.hex()]
    return [value.item() if isinstance(value, np.generic) else value]


# ---- ledger and market


@part
def market_of_parts():
    from edgora.lab.market_actors import Consortium, DevChain, ordered
    from edgora.market.core import Core
    from edgora.market.machine import Market
    from edgora.wire.ledger import BlockContext, Kind
    from edgora.wire.market import ChainFact, Head, MarketParams

    consortium = Consortium(params=MarketParams(credit0=10**10, probe=10**8, audit_pay=10**9))
    g, keys, chain = consortium.genesis, consortium.keys, DevChain(consortium)
    parts = (g.market, g.servers, 4, g.ledger_domain(), g.market_domain(), g.chain_id, g.market_address)
    market, codes, start_ms = Market(*parts), [], 1_700_000_000_000

    def block(*txs):
        height = len(codes) + 1
        context = BlockContext(height, start_ms + 200 * height, bytes([height]) * 32, keys[0].address)
        applied = market.apply(context, [ordered(g.ledger_domain(), *tx, seq=height) for tx in txs])
        codes.append([int(outcome.code) for outcome in applied.outcomes])

    ue = consortium.ue(1)
    head = ChainFact(bytes(32), 0, 0, Head(1, start_ms // 1000))
    for fact in (*chain.register_all(), head, chain.deposit(ue.address, 10**18)):
        block(*((key, Kind.CHAIN_FACT, fact) for key in keys))
    block(*((s.key, Kind.ADVERT, s.advert(until_ms=start_ms + 10**6, tip=True)) for s in consortium.sellers))
    offer = ue.offer(deadline_ms=start_ms + 60_000)
    block((ue.key, Kind.TASK, ue.task(offer, ue.voucher_for(market, offer))))
    for _ in range(10):
        block()
    task = market.task(ue.offer_id(offer))
    names = ("params", "servers", "validators", "ledger_domain", "market_domain", "chain_id", "market_address")
    core = Core(**dict(zip(names, parts, strict=True)))
    return codes, task.state.name, task.executor, market.account(ue.address).reserved, core.q, len(core.state.servers)


@part
def ledger_records():
    import msgspec

    from edgora.crypto.sign import SigningKey
    from edgora.ledger.config import LedgerConfig, Params, genesis_header
    from edgora.ledger.executor import BlockResult
    from edgora.ledger.pool import malformed
    from edgora.market.duties import AuditDuty
    from edgora.wire.eip712 import Domain
    from edgora.wire.hashing import keccak
    from edgora.wire.ledger import Kind, SignedTx, Tx

    params = Params(window=2, compact=True)
    sender = SigningKey.derived("a").address
    config = LedgerConfig(
        validators=(sender,), index=0, domain=Domain.ledger(1, bytes(32)), genesis=genesis_header(bytes(32), 0)
    )
    signed = SignedTx(Tx(Kind.TASK, sender, 0, 0, 10, b""), bytes(65))
    defects = [malformed(signed, octets, height, params) for octets, height in ((1, 5), (1, 11), (10**6, 5))]
    return (
        [params.compact, params.buffer, pickle.loads(pickle.dumps(params)) == params, config.params == Params()],
        [config.params.compact, msgspec.structs.replace(params, compact=False) == Params(window=2)],
        [None if defect is None else defect.name for defect in defects],
        [BlockResult((), (), b"root", True, ()).state_root, AuditDuty(b"id", None, 2, by_ms=7).by_ms],
        [keccak(data=b"abc"), keccak(bytearray(b"abc")), keccak(memoryview(b"abc"))],
        pickle.loads(pickle.dumps(keccak))(b""),
    )


@part
def parts_of_a_replica():
    from edgora.lab.market_actors import Consortium
    from edgora.ledger.config import Params, genesis_header
    from edgora.ledger.executor import Executor
    from edgora.ledger.pool import Entry, Pool
    from edgora.ledger.state import Known
    from edgora.wire.codec import encode
    from edgora.wire.ledger import Block, Kind, SignedTx, Tx

    consortium = Consortium()
    pool = Pool(Params(), Executor(consortium.market(), consortium.genesis.addresses, Params()))
    signed = SignedTx(Tx(Kind.ADVERT, consortium.keys[0].address, 0, 0, 10, b""), bytes(65))
    answers = [pool.add(signed, b"hash", len(encode(signed)), 7, 1, own=True).name for _ in range(2)]
    entry = Entry(signed, tx_hash=b"hash", octets=1, arrival=2, now=3, own=False)
    known = Known(Block(genesis_header(bytes(32), 0), ()), block_hash=b"block", hashes=(b"a", b"a"), octets=1)
    return answers, pool.octets, list(pool.ready.values()), entry.hash, entry.gossiped_ms, known.hash, [*known.unique]


@part
def frames_in_memory():
    from edgora.adapters.memory_links import MemoryNetwork
    from edgora.node.inbox import Frame, Inbox
    from edgora.wire.pbft import Lane

    async def accept(stream):
        await inbox.put_frame(peer=1, lane=Lane.SYNC, data=stream.peer_key + await stream.readexactly(2))
        stream.write(b"!")

    async def exchange():
        network.listen(0, b"callee", accept)
        stream = network.dial(1, b"caller", 0)
        stream.write(b"hi")
        answer = await stream.readexactly(1)
        network.leave(0, accept)
        try:
            network.dial(1, b"caller", 0)
        except ConnectionRefusedError as error:
            return stream.peer_key, answer, str(error)

    network, inbox = MemoryNetwork(), Inbox()
    seen, frame = asyncio.run(exchange()), inbox.take()
    return seen, frame.lane.name, frame == Frame(1, lane=Lane.SYNC, data=b"callerhi")


@part
def follower_of_a_store():
    from edgora.adapters.sqlite_store import SqliteStore
    from edgora.lab.market_actors import Consortium
    from edgora.ledger.config import genesis_header
    from edgora.node.follower import Follower
    from edgora.node.views import block
    from edgora.wire.ledger import Block

    genesis = Consortium().genesis
    with tempfile.TemporaryDirectory() as folder, SqliteStore(Path(folder) / "blocks.sqlite", genesis.id) as store:
        follower = Follower(genesis, store)
        seen = [follower.height, follower.market.server(3).signer]
    shown = block(Block(genesis_header(bytes(32), 5), ()), (), b"\1" * 32, None, True)
    return seen, shown.state_root, shown.certified, shown.header.time_ms, shown.signers


@part
def simulator():
    from edgora.lab.sim.agreement import Agreement
    from edgora.lab.sim.byzantine import Byzantine
    from edgora.lab.sim.history import Operation
    from edgora.lab.sim.liveness import check_drained, check_message_count
    from edgora.lab.sim.options import Options
    from edgora.lab.sim.proofs import check_proofs
    from edgora.lab.sim.reference import Reference
    from edgora.lab.sim.violation import Violation
    from edgora.lab.sim.world import Report, World
    from edgora.ledger.effects import ALL, Send
    from edgora.wire.pbft import GetBlocks

    options = Options(seed=1, safety_ms=500)
    world = World(options)
    report = world.run()
    check_drained(world), check_message_count(world), check_proofs(world)
    first, *_, violation, states = report
    failed = Report(options, 1, 2, 3, 4, 5, 0.5, "ab", Violation("P1", "forked"), ("a",))
    mended = failed._replace(violation=None)
    parts = (world.reference.headers[0], world.validators, world.domain, world.registry.recover)
    reference = Reference(*parts, world.load.application(), window=4, valid_blocks=100, block_txs=20)
    agreement = Agreement(reference, *parts[1:], world.load)
    liar = Byzantine(5, world.registry.key("validator 1"), world.domain, 4, 1, (), 1_000, bytes(32))
    letters = liar.rewrite(Send(ALL, GetBlocks(0, 1)))
    return (
        [isinstance(report, Report), first == options, violation, states, [door.name for door in world.doors]],
        [failed[1:8], failed.virtual_ms, str(failed.violation), list(failed._asdict()), Report._fields, len(failed)],
        [mended.violation, mended.trace, pickle.loads(pickle.dumps(mended)) == mended],
        [Operation(None, tx_hash=b"h", invoked_ms=3, honest=True).hash, len(reference.headers)],
        [dict(agreement.certificates), letters],
    )


# ---- learners


def _batch(profile="hetero", seed=3):
    from edgora.allocator.baas.batch import Batch
    from edgora.allocator.baas.params import Params
    from edgora.allocator.baas.stream import Stream

    stream = Stream(Params(U=4, M=3, horizon=3, profile=profile), np.random.default_rng(seed), 2)
    return Batch(stream), stream


def _choice():
    from edgora.allocator.baas.model import Choice

    return Choice(np.array([[0, 1, -1], [3, 2, 1]]), np.full((2, 3), 40.0))


@part
def baas_features():
    from edgora.allocator.baas import features as f

    seen = [f.UE, f.SERVER, f.PAIR, f.BLOCK, f.TOTALS, f.SERVED]
    for profile in ("hetero", "paper"):
        batch, _ = _batch(profile)
        batch.step(_choice())
        seen += [function(batch.slots) for function in (f.ues, f.servers, f.pairs, f.blocks, f.totals, f.flat)]
        seen += [f.served(batch.slots, _choice().assign), f.flat_size(batch.params)]
    return seen


@part
def baas_scorers():
    from edgora.allocator.baas.learned import BlockScorer, PairPolicy, PairScorer, TablePolicy

    shapes = {"pair.ue": (6, 3), "pair.server": (6, 2), "pair.pair": (6, 2), "pair.bias": 6, "pair.out": (2, 4)}
    shapes |= {"block.in": (4, 2), "block.bias": 4, "block.out": (1, 3)}
    rng, slots = np.random.default_rng(0), _batch()[0].slots
    arrays = {name: rng.normal(size=shape) for name, shape in shapes.items()}
    scores = PairPolicy(arrays, {"algo": "pair-q", "outputs": 2, "theta": 0.3}).scores(slots).astype(float)
    return PairScorer(arrays, 2)(slots), BlockScorer(arrays)(slots), scores, TablePolicy.arrays_of(np.eye(2))


@part
def baas_checkpoint():
    from edgora.allocator.baas.checkpointing import batch_arrays, batch_state, restore_batch
    from edgora.allocator.baas.memory import Memory
    from edgora.allocator.baas.stream import Source
    from edgora.allocator.learn.run import Tally

    def play(batch, memory, count):
        for _ in range(count):
            slots, episode = batch.slots, batch.episode
            outcome = batch.step(_choice())
            memory.add(episode, slots, outcome, _choice().request, batch.final or batch.slots)
            tally.add(outcome.reward)

    (batch, stream), tally = _batch(), Tally()
    memory = Memory(batch.params, 12)
    play(batch, memory, 4)
    arrays, state = batch_arrays(batch) | memory.arrays(), json.loads(json.dumps(batch_state(batch, stream)))
    (batch, stream), memory = _batch(seed=9), Memory(batch.params, 12)
    restore_batch(batch, stream, arrays, state)
    memory.restore(arrays)
    play(batch, memory, 3)
    seen = memory.sample(np.random.default_rng(1), 5)
    return (
        [state["clock"], state["episode"], batch.episode, len(memory), tally.take(), tally.take()],
        [seen.reward, seen.assign, seen.slots.d, seen.slots.rate, seen.after.A, hasattr(Source, "layout")],
    )


@part
def shallow_network():
    from edgora.allocator.learn import shallow

    rng = np.random.default_rng(0)
    network, target, x = shallow.Shallow(rng, 3, 4, 2), shallow.Shallow(rng, 3, 4, 2), rng.normal(size=(8, 3))
    adam = shallow.Adam({"net": network})
    for _ in range(5):
        adam.step({"net": network.gradient(x, network(x) - x[:, :2])}, 0.05)
    target.follow(network, 0.5)
    network.restore("saved", target.arrays("saved"))
    return network(x), adam.arrays("adam")


@part
def torch_network():
    import torch

    from edgora.allocator.baas import ddqn, features
    from edgora.allocator.learn import torch_state as state
    from edgora.allocator.learn.network import Perceptron
    from edgora.allocator.privacy.problem import trainable

    def fit(network, adam):
        adam.zero_grad()
        network(x).square().mean().backward()
        adam.step()

    slots = _batch()[0].slots
    x = torch.from_numpy(features.flat(slots))
    state.deterministic(4)
    first, second = ddqn.network(slots.params, (5, 4)), ddqn.network(params=slots.params, hidden=(5, 4))
    adams = [torch.optim.Adam(network.parameters(), lr=0.01) for network in (first, second)]
    fit(first, adams[0])
    state.restore_module("net", second, state.module_arrays("net", first))
    state.restore_adam("adam", adams[1], state.adam_arrays("adam", adams[0]))
    fit(second, adams[1])
    in_numpy = Perceptron.of(state.layers("net", second), "net")(x.numpy())
    return str(second), second(x).detach().numpy(), in_numpy, trainable(("torch",), "DRLO", "solver")


@part
def privacy_decisions():
    from dataclasses import replace

    from edgora.allocator.privacy.coupling import alone, stakes
    from edgora.allocator.privacy.exact import miner
    from edgora.allocator.privacy.instance import make
    from edgora.allocator.privacy.simulation import Simulation, TableSimulation
    from edgora.allocator.privacy.trained import Afterstate

    instance, rng = make(N=3, M=3), np.random.default_rng(2)
    simulation, other = Simulation(instance, 6, 1), Simulation(instance, 6, 2)
    x = rng.random((6, 3, 3)) < 0.5
    simulation.step(x)
    other.restore(*simulation.snapshot())
    other.step(x)
    slot = stakes(instance.model, other.state)
    slot = slot.more(rng.normal(0, slot.gain.std(), x.shape) - slot.gain.mean())
    joint = replace(slot, joint=rng.normal(0, slot.gain.std(), (6, 3, 8)))
    single = make(N=1, M=2)
    c = single.constants
    policy = Afterstate(single, rng.normal(0, 5, (round(c.B / c.grid) + 1, 2, 3)))
    with_values = policy.slot(Simulation(single, 9, 3).state)
    table = TableSimulation(miner(make()), 4, 5)
    return (
        [other.state.D1, slot.total(x), joint.total(x), alone(slot), alone(joint)],
        [with_values.gain, policy.decide(with_values), table.step(np.array([0, 1, 1, 0])), table.rewards],
    )


@part
def privacy_learner():
    from types import SimpleNamespace

    from edgora.allocator.privacy.instance import make
    from edgora.allocator.privacy.problem import planned, trainable
    from edgora.allocator.privacy.simulation import Simulation
    from edgora.allocator.privacy.training import learned
    from edgora.allocator.search import Search
    from edgora.ue.miner import Prepared

    def learn(instance, seed, run):
        c = instance.constants
        arrays = {"W": np.random.default_rng(seed).normal(0, 5, (round(c.B / c.grid) + 1, 2, 3))}
        run.finish(20, 7, arrays, {}, lambda: ({}, {}))
        return arrays

    instance = make()
    mine = SimpleNamespace(algo="mine", kind="afterstate", slots=20, learn=learn)
    found = learned(learner=mine, instance=instance, search=Search(4), remark="own")
    prepared = Prepared(instance, planned(found))
    decisions = prepared.policy.act(Simulation(prepared.instance, 12, 0).state)
    return found.status, dict(found.info), found.plan.header["remark"], decisions, trainable(("numpy",), "RLO", "algo")


# ---- solvers


@part
def convex_program():
    from dataclasses import replace

    import cvxpy as cp

    from edgora.allocator.conic.cone_data import ConeData
    from edgora.allocator.conic.program import Program, Solved

    x, goal = cp.Variable(2, name="x"), cp.Parameter(2, name="goal")
    problem = cp.Problem(cp.Maximize(goal @ x + 1), [cp.norm(x) <= 2])
    program = Program(problem)
    counts = [program.compilations]
    plain = program.solve(trace=False, goal=[3.0, 4.0])
    traced = program.solve("clarabel", 50, trace=True, goal=[0.0, 1.0])
    counts.append(program.compilations)
    goal.value = np.ones(2)
    data = ConeData(problem.get_problem_data("CLARABEL", canon_backend="SCIPY")[0]["param_prob"])
    data.set({"goal": [5.0, 6.0]})
    cones = data.at()
    built = Solved("scs", "solved", 1.0, {}, 3, None, None, 0.1, 1, traced.steps)
    return (
        [counts, plain.status, plain.value, plain.values["x"], len(plain.steps), sorted(traced.record())],
        [len(traced.steps) - traced.iterations, traced.steps[-1].primal, replace(built, value=2.0).steps[-1].dual],
        [cones.q, cones.offset, cones.a.toarray(), cones.b],
    )


@part
def mta_prices():
    from edgora.allocator.mta.instance import draw
    from edgora.allocator.mta.prices import Core, priced, refined
    from edgora.allocator.mta.rebuild import Rebuilder, candidates
    from edgora.allocator.mta.solvers.qlearning import QLearning

    table = draw(1, {"n": 3, "m": 12}).model.table
    found = refined(table, priced(table))
    core = found.core
    plan = np.where(np.arange(len(core.tasks)) < 2, core.value.argmax(axis=0), -1)
    rebuilder = Rebuilder(core, found.nu, plan, candidates(core, found.nu, plan, np.inf, 12), 0)
    built = Core(core.tasks, core.value, core.weight, core.room, unit=1.0)
    options = QLearning(rate=0.5).parameters
    return found.bound, rebuilder.worth(plan), core.unit, built.unit, options.rate, options.discount


@part
def tcr_resources():
    from edgora.allocator.search import Search
    from edgora.allocator.tcr.association import Pairs
    from edgora.allocator.tcr.climb import Climb
    from edgora.allocator.tcr.instance import draw
    from edgora.allocator.tcr.resources import inside, settle, start
    from edgora.lab.reproduce.dpe import methods as dpe
    from edgora.lab.reproduce.tcr import methods as tcr

    instance = draw(1, {"N": 4, "M": 2})
    assoc = np.array([[0, 1, 0, 1], [0, 0, 1, 1]])
    cold = settle(instance, assoc, start(instance, assoc), final=1e-7, over=lambda: False)
    warm = settle(instance, assoc, X=inside(X=cold.X), mu=1e-3)
    climbed = Climb(instance, Search()).settled(assoc, X=inside(cold.X), final=1e-7)
    climb = Climb(draw(1, {"N": 16, "M": 3}), Search())
    starts = [*climb.starts(tightness=1.0), climb.disturbed(np.zeros(16, int), np.random.default_rng(1))]
    [row] = tcr.rows("fig", "paper", 4, 1, {"priced": tcr.Run(1.0, 2.0, 3.0, 4.0, 5.0, 6.0, 7.0, _found())}, upper=9.0)
    return (
        [cold.value, warm.value, climbed.value.max(), cold.X.shape, Pairs.nominal(e=instance).b],
        [starts, row, tcr.Spread(1.2345, 0.5).text, dpe.Spread(1.2345, 0.5, low=1.0, high=2.0).text],
    )


def _found():
    from edgora.allocator.search import Found

    return Found(None)


@part
def command_line():
    from edgora.cli.allocate import registry_for

    return registry_for("solve").__name__


if __name__ == "__main__":
    lines = [f"{json.dumps(name)}:{json.dumps(flattened(run()), separators=(',', ':'))}" for name, run in PARTS.items()]
    VALUES.write_text("{\n" + ",\n".join(lines) + "\n}\n")
