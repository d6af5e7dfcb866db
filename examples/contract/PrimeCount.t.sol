// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {Evidence, IMarket, PrimeCount} from "./PrimeCount.sol";

interface Vm {
    function readFile(string calldata) external view returns (string memory);
    function parseJsonBytes(string calldata, string calldata) external pure returns (bytes memory);
    function expectPartialRevert(bytes4) external;
    function load(address, bytes32) external view returns (bytes32);
    function store(address, bytes32, bytes32) external;
}

/// @notice Runs on a fork of the platform's chain, with the tasks of run_tasks.py.
contract PrimeCountTest {
    Vm private constant vm = Vm(address(uint160(uint256(keccak256("hevm cheat code")))));
    uint32 private constant PRIMES = 9592;
    IMarket private market;
    PrimeCount private question;

    function setUp() public {
        market = IMarket(address(bytes20(read(".market"))));
        question = new PrimeCount(market, bytes32(read(".program")), 100_000, 1);
    }

    function test_accepts_a_verified_result_once() public {
        question.accept(read(".good.evidence"), bytes32(read(".good.salt")), PRIMES);
        require(question.answered() && question.primes() == PRIMES);
        rejects("good", PRIMES, PrimeCount.AlreadyAnswered.selector);
    }

    function test_rejects_another_output() public {
        rejects("good", PRIMES + 1, PrimeCount.OtherOutput.selector);
    }

    function test_rejects_another_input_with_the_same_count() public {
        rejects("other_input", PRIMES, PrimeCount.OtherOutput.selector);
    }

    function test_rejects_another_program() public {
        question = new PrimeCount(market, keccak256("another"), 100_000, 1);
        rejects("good", PRIMES, PrimeCount.OtherProgram.selector);
    }

    function test_rejects_an_unverified_task() public {
        rejects("unverified", PRIMES, PrimeCount.NotVerified.selector);
    }

    function test_rejects_a_failed_task_that_printed_the_answer() public {
        rejects("failed", PRIMES, PrimeCount.OtherOutput.selector);
    }

    function test_rejects_a_batch_from_before_the_upgrade() public {
        question = new PrimeCount(market, bytes32(read(".program")), 100_000, evidenceOf("good").batchId + 1);
        rejects("good", PRIMES, PrimeCount.NotVerified.selector);
    }

    function test_rejects_a_borrowed_offer() public {
        Evidence memory e = evidenceOf("unverified");
        e.offer = evidenceOf("good").offer;
        rejects(e, "unverified", PRIMES, PrimeCount.OtherOffer.selector);
    }

    function test_rejects_a_forged_leaf() public {
        Evidence memory e = evidenceOf("good");
        e.leaf.resultDigest = evidenceOf("unverified").leaf.resultDigest;
        rejects(e, "unverified", PRIMES, PrimeCount.NotCertified.selector);
    }

    function test_rejects_a_forged_signature() public {
        Evidence memory e = evidenceOf("good");
        e.certificate.signatures[5] ^= 0x01;
        rejects(e, "good", PRIMES, bytes4(keccak256("LedgerProofBadSigner(uint256)")));
    }

    function test_rejects_evidence_of_an_earlier_epoch() public {
        vm.store(address(market), 0, bytes32(uint256(vm.load(address(market), 0)) + (1 << 160)));
        rejects("good", PRIMES, bytes4(keccak256("ConsortiumWrongEpoch(uint256,uint256)")));
    }

    function rejects(string memory task, uint32 count, bytes4 reason) private {
        rejects(evidenceOf(task), task, count, reason);
    }

    function rejects(Evidence memory e, string memory task, uint32 count, bytes4 reason) private {
        bytes32 salt = bytes32(read(string.concat(".", task, ".salt")));
        vm.expectPartialRevert(reason);
        question.accept(abi.encode(e), salt, count);
    }

    function evidenceOf(string memory task) private view returns (Evidence memory) {
        return abi.decode(read(string.concat(".", task, ".evidence")), (Evidence));
    }

    function read(string memory key) private view returns (bytes memory) {
        return vm.parseJsonBytes(vm.readFile("tasks.json"), key);
    }
}
