// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {ISettlement} from "edgora/ISettlement.sol";

interface IMarket is ISettlement {
    function domainSeparator() external view returns (bytes32);
}

struct Leaf {
    bytes32 offerId;
    address ue;
    uint16 receiver;
    uint16 executor;
    uint64 fuel;
    uint32 price;
    uint32 desiredMs;
    uint32 actualMs;
    bytes32 resultDigest;
}

/// @notice What a node gives as `encoded`.
struct Evidence {
    uint64 batchId;
    bytes32 taskRoot;
    bytes32 payloadHash;
    ISettlement.Certificate certificate;
    Leaf leaf;
    uint256 index;
    uint256 count;
    bytes32[] path;
    bytes offer;
}

/// @title Keeps the number of primes below a limit, once several servers have computed it.
/// @notice Anybody may bring the answer. Evidence can be copied, so pay any reward to `leaf.ue`, never to the sender.
contract PrimeCount {
    bytes32 private constant LONG_OFFER = keccak256(
        "LongOffer(address ue,uint64 nonce,bytes32 moduleDigest,bytes32 inputDigest,uint32 inputOctets,"
        "uint32 outputOctets,uint16 memoryPages,uint48 fuelLimit,uint32 price,uint32 desiredMs,uint48 deadlineMs,"
        "bytes32 resultKey,bytes32 keyCommit,uint16 source,uint8 flags,uint32 finePrice,uint32 runMs,uint8 runs,"
        "uint32 moduleBytes,string runtime,File[] files)File(bytes32 id,uint64 size)"
    );
    // Places among the offer's words. Word 0 is the type hash.
    uint256 private constant MODULE = 3;
    uint256 private constant FLAGS = 15;
    uint256 private constant RUNTIME = 20;

    uint256 private constant VERIFY = 4;
    /// @dev Auditable, dear gas, at source, members. Other flags, such as that of a shared task, change what the output means.
    uint256 private constant HARMLESS_FLAGS = 1 | 8 | 16 | 128;
    uint16 private constant CODE_OK = 0;

    IMarket public immutable market;
    /// @notice The keccak-256 of primes.wasm.
    bytes32 public immutable program;
    uint32 public immutable limit;
    /// @notice A batch that was frozen under version 6 of the rules or later. Earlier ones can have unconfirmed results.
    uint64 public immutable firstBatch;
    bool public answered;
    uint32 public primes;

    error AlreadyAnswered();
    error NotCertified();
    error OtherOffer();
    error NotVerified();
    error OtherProgram();
    error OtherOutput();

    constructor(IMarket market_, bytes32 program_, uint32 limit_, uint64 firstBatch_) {
        (market, program, limit, firstBatch) = (market_, program_, limit_, firstBatch_);
    }

    function accept(bytes calldata evidence, bytes32 salt, uint32 count) external {
        if (answered) revert AlreadyAnswered();
        Evidence memory e = abi.decode(evidence, (Evidence));
        if (e.batchId < firstBatch) revert NotVerified();
        _checkLeaf(e);
        _checkOffer(e.offer, e.leaf.offerId);
        _checkOutput(bytes.concat(_decimal(limit), " ", _decimal(count), "\n"), salt, e.leaf.resultDigest);
        (answered, primes) = (true, count);
    }

    /// @dev `verifyTask` reverts for a bad certificate, but only returns false for a bad leaf.
    function _checkLeaf(Evidence memory e) private view {
        bytes32 leaf = keccak256(bytes.concat(hex"00", abi.encode(e.leaf)));
        if (!market.verifyTask(e.batchId, e.taskRoot, e.payloadHash, e.certificate, leaf, e.index, e.count, e.path)) {
            revert NotCertified();
        }
    }

    function _checkOffer(bytes memory offer, bytes32 id) private view {
        if (keccak256(bytes.concat(hex"1901", market.domainSeparator(), keccak256(offer))) != id) revert OtherOffer();
        if (bytes32(offer) != LONG_OFFER) revert NotVerified();
        bytes32[22] memory words = abi.decode(offer, (bytes32[22]));
        if (uint256(words[FLAGS]) & ~HARMLESS_FLAGS != VERIFY) revert NotVerified();
        if (words[MODULE] != program || words[RUNTIME] != keccak256("wasi")) revert OtherProgram();
    }

    /// @dev A failed task is paid and has a leaf too. Only the code in its digest tells it apart.
    /// The leaf of a cancelled one has the digest zero, which fits no output.
    function _checkOutput(bytes memory stdout, bytes32 salt, bytes32 digest) private pure {
        // MessagePack of [stdout, exit status 0, no files], for a stdout below 256 bytes.
        bytes memory output = abi.encodePacked(hex"93c4", uint8(stdout.length), stdout, hex"0090");
        if (keccak256(abi.encodePacked(salt, CODE_OK, output)) != digest) revert OtherOutput();
    }

    function _decimal(uint256 number) private pure returns (bytes memory text) {
        do {
            text = abi.encodePacked(uint8(48 + number % 10), text);
            number /= 10;
        } while (number != 0);
    }
}
