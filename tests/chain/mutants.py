"""Mutation power: planted bugs that the suite must catch (contracts.md 12): `python tests/chain/mutants.py [NAME ...]`.

Each mutant is one substitution in one source file. It is compiled, and the tests of this folder that need no node run
against it until one fails. The sound contract must pass them all. Exit code 1 if a mutant does so, too, or the sound
contract does not.
"""

import contextlib
import io
import json
import multiprocessing
import os
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import Executor, ProcessPoolExecutor, ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))

import pytest

from edgora.contracts import build
from support.checks.planted import JOBS, Edit, edited, results

HERE = Path(__file__).resolve().parent
BATTERY = (
    "test_money_attacks.py",
    "test_attacks.py",
    "test_ending.py",
    "test_vectors.py",
    "test_one_bit.py",
    "test_payload_paths.py",
    "test_invariants.py",
)
# The optimiser, and the comments that say where each instruction is from, take most of the compiler's time.
SETTINGS = {**build.SETTINGS, "optimizer": {"enabled": False}, "debug": {"debugInfo": []}}
# The tests' libraries take longer to import than most mutants take to fail. None of these reads the contract's artifact.
PRELOADED = [
    "__main__",
    "edgora.adapters.chain.libraries",
    "edgora.compute.sandbox",
    "edgora.lab.protocol_sim.market.actors",
    "edgora.node.duties.audit_chain",
    "eth.vm.forks",
    "fastapi",
    "hypothesis.stateful",
]
SOUND, SOUND_REGIONS = "no mutant", "no mutant of regions"
# One process compiles many: the first of them takes twice as long as the others.
COMPILER = """
const solc = require("solc");
require("readline").createInterface({ input: process.stdin }).on("line", (line) => console.log(solc.compile(line)));
"""

PROOF, CONSORTIUM, ENDING, MARKET, SETTLEMENT, REGIONS = (
    f"src/{name}.sol" for name in ("LedgerProof", "Consortium", "Ending", "TaskMarket", "Batches", "Regions")
)

MUTANTS = {
    "cap unchecked": Edit(SETTLEMENT, "&& uint96(word >> 96) + total <= terms >> 160", ""),
    "balance unchecked": Edit(SETTLEMENT, "&& uint96(word) >= total", ""),
    "expiry unchecked": Edit(SETTLEMENT, "&& block.timestamp <= uint40(terms >> 120)", ""),
    "expiry a second early": Edit(
        SETTLEMENT, "block.timestamp <= uint40(terms >> 120)", "block.timestamp < uint40(terms >> 120)"
    ),
    "nobody pays": Edit(SETTLEMENT, "ue != address(0) &&", ""),
    "section skip without undo": Edit(
        SETTLEMENT,
        "_undoLines(payload, offset + _SECTION, end, credits);\n                    emit SectionSkipped",
        "emit SectionSkipped",
    ),
    "lock skip without undo": Edit(
        SETTLEMENT,
        "_undoLines(payload, offset + 32, end, credits);\n                    emit LockSkipped",
        "emit LockSkipped",
    ),
    "undo forgets the task": Edit(SETTLEMENT, "amount - fee + _ONE_TASK;", "amount - fee;"),
    "lock deadline unchecked": Edit(SETTLEMENT, "block.timestamp <= lock.deadline && amount", "amount"),
    "lock amount unchecked": Edit(
        SETTLEMENT, "block.timestamp <= lock.deadline && amount <= lock.amount", "block.timestamp <= lock.deadline"
    ),
    "remainder keeps its deadline": Edit(SETTLEMENT, "slot.deadline = 0;", ""),
    "sequence unchecked": Edit(
        SETTLEMENT, "if (batchId != last + 1) revert SettlementOutOfOrder(batchId, last + 1);", ""
    ),
    "receipt root unchecked": Edit(SETTLEMENT, "if (!included) revert SettlementBadReceipt();", ""),
    "receipt code unchecked": Edit(
        SETTLEMENT, "c.receiptHeight, c.receiptIndex, 0, output", "c.receiptHeight, c.receiptIndex, 1, output"
    ),
    "kind not in the output": Edit(SETTLEMENT, "mstore(0, shl(240, kind))", "mstore(0, 0)"),
    "batch names no contract": Edit(SETTLEMENT, "uint256(uint160(address(this)))", "0"),
    "batch names no chain": Edit(SETTLEMENT, "_BATCH_TYPEHASH, block.chainid,", "_BATCH_TYPEHASH, 0,"),
    "spent not raised": Edit(SETTLEMENT, "word = word + (total << 96) - total;", "word = word - total;"),
    "shares swapped": Edit(
        SETTLEMENT, "mstore(word, add(mload(word), fee))", "mstore(word, add(mload(word), sub(amount, fee)))"
    ),
    "reputation sums swapped": Edit(
        SETTLEMENT, "balance | desired << 96 | actual << 152", "balance | actual << 96 | desired << 152"
    ),
    "sums wrap": Edit(SETTLEMENT, "if (desired > type(uint56).max) desired = type(uint56).max;", ""),
    "head not written": Edit(SETTLEMENT, "_head.batchId = uint32(last) + 1;", ""),
    "trailing octets": Edit(SETTLEMENT, "if (offset != payload.length) revert SettlementBadPayload(offset);", ""),
    "place unchecked": Edit(
        SETTLEMENT, "iszero(and(lt(receiver, places), lt(executor, places)))", "iszero(lt(receiver, places))"
    ),
    "unknown server": Edit(
        SETTLEMENT, "if (word >> 248 == 0) revert SettlementBadPayload(_COUNTS + _ROW * place);", ""
    ),
    "fine beyond a tenth": Edit(SETTLEMENT, "(stake + fined) / TENTH", "stake + fined"),
    "a tenth a line": Edit(SETTLEMENT, "uint96(fined + taken)", "uint96(fined)"),
    "fines never fade": Edit(SETTLEMENT, "elapsed < _FINE_FADES ? fined - fined * elapsed / _FINE_FADES : 0", "fined"),
    "fine not taken": Edit(SETTLEMENT, "uint96(stake - taken)", "uint96(stake)"),
    "anyone asks for the end": Edit(ENDING, "!isSigner && msg.sender != s.owner", "false"),
    "an owner votes": Edit(ENDING, "isSigner && _isValidator(msg.sender)", "_isValidator(_signerOf(s))"),
    "end without a stake": Edit(ENDING, "if (s.stake == 0) revert ConsortiumBadStake();", ""),
    "votes never lapse": Edit(ENDING, "block.timestamp < _voteEnds[", "0 < _voteEnds["),
    "end by a vote less": Edit(ENDING, "_votes() >=", "_votes() + 1 >="),
    "end without a notice": Edit(ENDING, "_schedule(block.timestamp + _unbondDelay());", "_schedule(block.timestamp);"),
    "requests without a pause": Edit(ENDING, " || (last != 0 && block.timestamp < last + _PERIOD)", ""),
    "stale answer": Edit(ENDING, "< requestedAt * 1000)", "< requestedAt)"),
    "answer of nobody": Edit(ENDING, "_checkCertificate(h.page, h.epoch, header, view_, bitmap, sigs);", ""),
    "answer during the notice": Edit(ENDING, "if (_isDecided()) revert EndingDecided(h.endsAt);", ""),
    "open after the end": Edit(CONSORTIUM, "if (_hasPassed(endsAt)) revert ConsortiumEnded(endsAt);", ""),
    "removal frees a stake at once": Edit(CONSORTIUM, "_restartUnbonding(page, next);", ""),
    "signer unchecked": Edit(PROOF, "if (signer != validator) revert LedgerProofBadSigner(i);", ""),
    "quorum of q - 1": Edit(PROOF, "(n + (n - 1) / 3) / 2 + 1", "(n + (n - 1) / 3) / 2"),
    "votes counted by signatures": Edit(
        PROOF, "if (left != 0) revert LedgerProofBadQuorum((SIGNATURE * needed - left) / SIGNATURE, needed);", ""
    ),
    "v unchecked": Edit(
        PROOF,
        "if gt(lt(sub(v, 27), 2), gt(calldataload(add(p, 0x20)), half)) {",
        "if lt(v, 2) { v := add(v, 27) }\n            if gt(lt(sub(v, 27), 2), gt(calldataload(add(p, 0x20)), half)) {",
    ),
    "high s taken": Edit(PROOF, "gt(calldataload(add(p, 0x20)), half)", "0"),
    "links unchecked": Edit(PROOF, "if (!child) revert LedgerProofBadLink(offset / HEADER);", "child;"),
    "link heights unchecked": Edit(
        PROOF, "\n                    && heightOf(headers, offset) == heightOf(headers, offset - HEADER) + 1", ""
    ),
    "path length unchecked": Edit(
        PROOF, "and(eq(offset, add(path.offset, shl(5, path.length))), eq(node, root))", "eq(node, root)"
    ),
    "index beyond the count": Edit(PROOF, "held := lt(index, count)", "held := 1"),
    "epoch not raised": Edit(CONSORTIUM, "uint24 epoch = uint24(current) + 1;", "uint24 epoch = uint24(current);"),
    "header epoch unchecked": Edit(
        CONSORTIUM, "if (epoch != current) revert ConsortiumWrongEpoch(epoch, current);", "epoch = current;"
    ),
    "next epoch unannounced": Edit(CONSORTIUM, "|| announced != LedgerProof.nextEpochOf(header)", ""),
    "unregistered validators": Edit(CONSORTIUM, "            _idOf(_addressAt(set, offset));\n", ""),
    "stake of a validator": Edit(CONSORTIUM, "when == 0 || _isValidator(_signerOf(s))", "when == 0"),
    "stake returned early": Edit(CONSORTIUM, "if (block.timestamp < when) revert ConsortiumTooEarly(when);", ""),
    "stake returned twice": Edit(
        CONSORTIUM, "        s.stake = 0;\n        emit StakeReturned", "        emit StakeReturned"
    ),
    "slash for equal votes": Edit(CONSORTIUM, "hashA == hashB || ", ""),
    "slash of another's vote": Edit(
        CONSORTIUM,
        "|| signer != LedgerProof.recover(_voteDigest(phase, epoch, view_, height, hashB), sigB)",
        "|| LedgerProof.recover(_voteDigest(phase, epoch, view_, height, hashB), sigB) == address(0)",
    ),
    "slash pays all": Edit(CONSORTIUM, "uint256 bounty = stake / TENTH;", "uint256 bounty = stake;"),
    "anyone is the owner": Edit(CONSORTIUM, "if (s.owner != msg.sender) revert ConsortiumNotOwner();", ""),
    "refund early": Edit(MARKET, "if (block.timestamp <= deadline) revert TaskMarketTooEarly(deadline);", ""),
    "refund a second early": Edit(MARKET, "if (block.timestamp <= deadline)", "if (block.timestamp < deadline)"),
    "refund keeps the lock": Edit(MARKET, "lock.amount = 0;\n        lock.deadline = 0;", ""),
    "open overwrites": Edit(MARKET, "if (lock.amount != 0) revert TaskMarketOfferOpen(key);", ""),
    "withdraw not zeroed": Edit(MARKET, "        e.balance = 0;", ""),
    "exit at once": Edit(MARKET, "if (when == 0 || block.timestamp < when)", "if (when == 0)"),
    "exit twice": Edit(MARKET, "        a.balance = 0;\n        a.exitAt = 0;", "        a.exitAt = 0;"),
    "exit forgets what was spent": Edit(
        MARKET,
        "        a.balance = 0;\n        a.exitAt = 0;",
        "        a.balance = 0;\n        a.spent = 0;\n        a.exitAt = 0;",
    ),
    "deposit cancels an exit": Edit(
        MARKET, "a.balance = uint96(balance);", "a.balance = uint96(balance);\n        a.exitAt = 0;"
    ),
    "exit order without its time": Edit(
        MARKET, "if (block.timestamp > validUntil) revert TaskMarketBadDeadline(validUntil);", ""
    ),
    "exit nonce stays": Edit(MARKET, "a.exitNonce += 1;", ""),
    "exit of another": Edit(MARKET, "signer == address(0) || signer != ue", "signer == address(0)"),
    "refund before the lock is emptied": Edit(
        MARKET,
        "function refund(address ue, bytes32 offer) external {\n        bytes32 key = lockKey(ue, offer);",
        "function refund(address ue, bytes32 offer) external {\n        bytes32 key = lockKey(ue, offer);\n        _send(ue, _lock[key].amount);\n        if (_lock[key].amount == 0) return;",
    ),
    "region without its validators' hash": Edit(REGIONS, "keccak256(validators)\n", "bytes32(0)\n"),
    "region begun again": Edit(REGIONS, "if (_head.page != address(0)) revert", "if (false) revert"),
    "region in a region": Edit(REGIONS, "if (_isClone(address(this))) revert", "if (false) revert"),
    "region of any delay": Edit(REGIONS, "_checkDelays(lambdaBps, exitDelay, unbondDelay);", ""),
    "shared contract takes money": Edit(REGIONS, "if (!_isClone(address(this))) revert", "if (false) revert"),
    "move of another": Edit(REGIONS, "signer == address(0) || signer != ue", "signer == address(0)"),
    "move order without its time": Edit(
        REGIONS, "if (block.timestamp > validUntil) revert TaskMarketBadDeadline(validUntil);", ""
    ),
    "move order without its place": Edit(REGIONS, "validUntil, region));", "validUntil, address(0)));"),
    "move anywhere": Edit(REGIONS, "|| !_isRegion(region)", ""),
    "move into any clone": Edit(
        REGIONS,
        "return region == Clones.predictDeterministicAddressWithImmutableArgs(shared, words, 0, shared);",
        "return words.length != 0 && shared != address(0);",
    ),
    "move to where one is": Edit(REGIONS, "region == address(this) || ", ""),
    "move for ever": Edit(REGIONS, "        delete _moving[ue];\n", ""),
    "move into an ended region": Edit(REGIONS, "catch {}", "catch { return; }"),
}

# Not planted, because nothing can see them: `_head` written before the sections (whatever fails reverts all of it), a
# lock line that asks whether its lock exists (a lock that does not has deadline 0), and a precompile that fails taken
# for nobody (it fails below 3,000 gas, and the 64th that EIP-150 keeps back of that pays for nothing more).


def mutate(edit: Edit, sources: dict[str, str]) -> dict[str, str]:
    return {**sources, edit.module: edited(sources[edit.module], edit)}


_own = threading.local()


def artifact(sources: dict[str, str], name: str) -> str:
    """What `build` would write for this contract of these sources."""
    if not hasattr(_own, "compiler"):
        _own.compiler = subprocess.Popen(
            ["node", "-e", COMPILER], cwd=HERE, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
    source = f"src/{name}.sol"
    # Asked for the trees of all files, solc also compiles all their contracts. The other one would double its time.
    others = set(build.SOURCES.values()) - {source}
    contents = {file: {"content": text} for file, text in sources.items() if file not in others}
    wanted = {"*": {"": ["ast"]}, source: {name: build.SETTINGS["outputSelection"]["*"]["*"]}}
    settings = {**SETTINGS, "outputSelection": wanted}
    question = json.dumps({"language": "Solidity", "sources": contents, "settings": settings})
    print(question, file=_own.compiler.stdin, flush=True)
    answer = json.loads(_own.compiler.stdout.readline())
    failed = [found["formattedMessage"] for found in answer.get("errors", ()) if found["severity"] == "error"]
    if failed:
        raise RuntimeError("".join(failed))
    return build.artifact_text(answer, source, name)


class _Search:
    """A plugin of pytest that runs first the tests that are likely to fail soon, and keeps the first failure."""

    def __init__(self, mutant: str) -> None:
        self._words = set(mutant.split())
        self._is_of_ending = mutant in MUTANTS and MUTANTS[mutant].module == ENDING
        self.name: str | None = None

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        def rank(item: pytest.Item) -> tuple[bool, bool, int]:
            is_elsewhere = (item.path.name == "test_ending.py") != self._is_of_ending
            shared_words = self._words.intersection(item.name.partition("[")[0].split("_"))
            return item.get_closest_marker("slow") is not None, is_elsewhere, -len(shared_words)

        items.sort(key=rank)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed and self.name is None:
            self.name = report.nodeid.rpartition("::")[2]


def killer(mutant: str, text: str, *, regions: bool) -> str | None:
    """The test that fails with this artifact, if one does. Changes this process: it wants one of its own."""
    variable, battery = ("EDGORA_TEST_SHARED", ["test_regions.py"]) if regions else ("EDGORA_TEST_ARTIFACT", BATTERY)
    search = _Search(mutant)
    said = io.StringIO()
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file, contextlib.redirect_stdout(said):
        print(text, file=file, flush=True)
        os.environ[variable] = file.name
        files = [str(HERE / name) for name in battery]
        code = pytest.main(["-xq", "--tb=line", "-p", "no:cacheprovider", *files], [search])
    if code not in {pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED}:
        raise RuntimeError(f"the tests did not run\n{said.getvalue()}")
    return search.name


def hunt(name: str, sources: dict[str, str], pool: Executor) -> str | None:
    changed = mutate(MUTANTS[name], sources) if name in MUTANTS else sources
    regions = name == SOUND_REGIONS or (name in MUTANTS and MUTANTS[name].module == REGIONS)
    text = artifact(changed, "Regions" if regions else "Settlement")
    return pool.submit(killer, name, text, regions=regions).result()


def main(names: list[str]) -> int:
    sources = build.read_sources()
    context = multiprocessing.get_context("forkserver")
    context.set_forkserver_preload(PRELOADED)
    with ProcessPoolExecutor(JOBS, context, max_tasks_per_child=1) as pool, ThreadPoolExecutor(JOBS) as threads:
        running = {
            threads.submit(hunt, name, sources, pool): name for name in names or (SOUND, SOUND_REGIONS, *MUTANTS)
        }
        found = results(running, lambda test: f"fails {test}" if test else "passes")
    wrong = [name for name, test in found.items() if (test is None) != (name not in MUTANTS)]
    for name in wrong:
        print(f"{name}: {'SURVIVED' if name in MUTANTS else 'accused'}")
    return 1 if wrong else 0


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1:]))
