// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {IConsortium} from "../src/interfaces/IConsortium.sol";
import {IEnding} from "../src/interfaces/IEnding.sol";
import {IRegions} from "../src/interfaces/IRegions.sol";
import {ISettlement} from "../src/interfaces/ISettlement.sol";
import {ITaskMarket} from "../src/interfaces/ITaskMarket.sol";

/// @notice The deployed contract.
interface Market is ISettlement, ITaskMarket, IConsortium, IEnding {}

/// @notice What forge adds to the EVM, as far as these tests need it.
interface Vm {
    function envOr(string calldata name, string calldata otherwise) external view returns (string memory);
    function readFile(string calldata path) external view returns (string memory);
    function parseJsonBytes(string calldata json, string calldata key) external pure returns (bytes memory);
    function addr(uint256 key) external pure returns (address);
    function sign(uint256 key, bytes32 digest) external pure returns (uint8 v, bytes32 r, bytes32 s);
    function warp(uint256 time) external;
    function prank(address sender) external;
    function deal(address to, uint256 wei_) external;
    function assume(bool condition) external pure;
}

/// @title Four validators whose keys the test holds: they certify what it tells them (contracts.md 5, ledger.md 2).
/// @notice Plain `abi.encode`, no assembly: the contract's packed hashing is compared with it.
abstract contract Quorum {
    Vm internal constant VM = Vm(address(uint160(uint256(keccak256("hevm cheat code")))));

    uint256 internal constant CONSORTIUM_ID = 7;
    bytes32 internal constant GENESIS = keccak256("forge");
    uint64 private constant _HEIGHT = 100;
    /// @dev Of four validators, three certify.
    uint256 private constant _VOTES = 3;

    Market internal market;
    uint256[4] internal validators = [uint256(11), 12, 13, 14];
    uint64 internal epoch;

    struct Batch {
        uint64 id;
        bytes payload;
        ISettlement.Certificate certificate;
    }

    /// @notice Deploys the committed artifact, or the one that EDGORA_TEST_ARTIFACT names: the very code that nodes accept.
    /// Servers register with their stakes.
    function deploy(uint256 exitDelay, uint256 stake, uint256 servers) internal {
        market =
            begin(abi.encode(addresses(), CONSORTIUM_ID, GENESIS, uint256(1_000), exitDelay, stake, 2 * exitDelay));
        for (uint256 id = 0; id < servers; id++) {
            VM.deal(serverOf(id), stake);
            VM.prank(serverOf(id));
            require(market.register{value: stake}(serverOf(id), 0) == id, "another id");
        }
    }

    /// @notice A contract of the consortium's own. parameters: of its constructor.
    function begin(bytes memory parameters) internal virtual returns (Market) {
        string memory file = VM.envOr("EDGORA_TEST_ARTIFACT", "edgora/contracts/artifacts/Settlement.json");
        return Market(create(file, parameters));
    }

    /// @notice A region of a shared contract, which has to keep the same rules (contracts.md 15).
    function beginRegion(bytes memory parameters) internal returns (Market) {
        address shared = create("edgora/contracts/artifacts/Regions.json", "");
        (bool begun, bytes memory region) = shared.call(bytes.concat(IRegions.begin.selector, parameters));
        require(begun, "not begun");
        return Market(abi.decode(region, (address)));
    }

    function create(string memory file, bytes memory parameters) internal returns (address deployed) {
        bytes memory code = bytes.concat(VM.parseJsonBytes(VM.readFile(file), ".bytecode"), parameters);
        assembly ("memory-safe") {
            deployed := create(0, add(code, 0x20), mload(code))
        }
        require(deployed != address(0), "not deployed");
    }

    /// @notice The first four are the validators; their ids stay when their places change.
    function serverOf(uint256 id) public pure returns (address) {
        return VM.addr(11 + id);
    }

    function addresses() internal view returns (bytes memory packed) {
        for (uint256 i = 0; i < validators.length; i++) packed = bytes.concat(packed, bytes20(VM.addr(validators[i])));
    }

    /// @notice A batch with the proof that its SETTLEMENT was executed: the first of two receipts of its block.
    function certified(uint64 id, bytes memory payload) internal view returns (Batch memory batch) {
        bytes32 hash = keccak256(
            abi.encode(
                keccak256("Batch(uint256 chainId,address market,uint64 batchId,bytes32 taskRoot,bytes32 payloadHash)"),
                block.chainid,
                address(market),
                id,
                bytes32(0),
                keccak256(payload)
            )
        );
        bytes32 receipt = keccak256(
            abi.encode(
                keccak256("Receipt(bytes32 txHash,uint64 height,uint32 index,uint16 code,bytes output)"),
                bytes32(0),
                _HEIGHT,
                uint32(0),
                uint16(0),
                keccak256(abi.encodePacked(uint16(5), hash))
            )
        );
        batch.id = id;
        batch.payload = payload;
        batch.certificate.receiptHeight = _HEIGHT;
        batch.certificate.bitmap = 7;
        batch.certificate.path = new bytes32[](1);
        batch.certificate.path[0] = keccak256("the other receipt");
        bytes32 leaf = keccak256(abi.encodePacked(uint8(0), receipt));
        bytes32 digest;
        (batch.certificate.headers, digest) =
            header(keccak256(abi.encodePacked(uint8(1), leaf, batch.certificate.path[0])), 0);
        batch.certificate.signatures = votes(digest);
    }

    /// @notice A packed header, and what the validators sign for it.
    function header(bytes32 receiptRoot, bytes32 nextEpoch) internal view returns (bytes memory packed, bytes32 digest) {
        address proposer = VM.addr(validators[0]);
        packed = bytes.concat(
            abi.encodePacked(epoch, _HEIGHT, bytes32(0), bytes32(0), uint32(1), _HEIGHT - 1, bytes32(0)),
            abi.encodePacked(receiptRoot, uint32(2), nextEpoch, uint64(block.timestamp * 1000), proposer)
        );
        bytes32 typeHash = keccak256(
            "Header(uint64 epoch,uint64 height,bytes32 parent,bytes32 txRoot,uint32 txCount,uint64 execHeight,bytes32 stateRoot,bytes32 receiptRoot,uint32 receiptCount,bytes32 nextEpoch,uint64 timeMs,address proposer)"
        );
        bytes32 hash = keccak256(
            bytes.concat(
                abi.encode(typeHash, epoch, _HEIGHT, bytes32(0), bytes32(0), uint32(1), _HEIGHT - 1, bytes32(0)),
                abi.encode(receiptRoot, uint32(2), nextEpoch, uint64(block.timestamp * 1000), proposer)
            )
        );
        digest = vote(2, epoch, _HEIGHT, hash);
    }

    function vote(uint8 phase, uint64 epoch_, uint64 height, bytes32 hash) internal pure returns (bytes32) {
        bytes32 domain = keccak256(
            abi.encode(
                keccak256("EIP712Domain(string name,string version,uint256 chainId,bytes32 salt)"),
                keccak256("EdgeLedger"),
                keccak256("1"),
                CONSORTIUM_ID,
                GENESIS
            )
        );
        bytes32 typeHash = keccak256("Vote(uint8 phase,uint64 epoch,uint64 view,uint64 height,bytes32 blockHash)");
        return typed(domain, keccak256(abi.encode(typeHash, phase, epoch_, uint64(0), height, hash)));
    }

    function typed(bytes32 domain, bytes32 structHash) internal pure returns (bytes32) {
        return keccak256(abi.encodePacked("\x19\x01", domain, structHash));
    }

    function signature(uint256 key, bytes32 digest) internal pure returns (bytes memory) {
        (uint8 v, bytes32 r, bytes32 s) = VM.sign(key, digest);
        return abi.encodePacked(r, s, v);
    }

    /// @notice What a section begins with: a signed voucher.
    function voucher(uint256 key, uint96 cap, uint40 validUntil) internal view returns (bytes memory) {
        bytes32 hash = keccak256(abi.encode(keccak256("Voucher(uint96 cap,uint40 validUntil)"), cap, validUntil));
        return abi.encodePacked(signature(key, typed(market.domainSeparator(), hash)), cap, validUntil);
    }

    function votes(bytes32 digest) internal view returns (bytes memory all) {
        for (uint256 i = 0; i < _VOTES; i++) all = bytes.concat(all, signature(validators[i], digest));
    }

    /// @notice The validators hand over to themselves in another order.
    function handOver() internal {
        (validators[0], validators[1], validators[2], validators[3]) =
            (validators[1], validators[2], validators[3], validators[0]);
        bytes memory set = addresses();
        bytes32 next = keccak256(
            abi.encode(
                keccak256("Epoch(uint64 epoch,uint64 firstHeight,bytes32 validatorsHash,bytes32 paramsHash)"),
                epoch + 1,
                _HEIGHT + 1,
                keccak256(set),
                bytes32(0)
            )
        );
        (validators[0], validators[1], validators[2], validators[3]) =
            (validators[3], validators[0], validators[1], validators[2]);
        (bytes memory packed, bytes32 digest) = header(0, next);
        market.advanceEpoch(packed, 0, 7, votes(digest), _HEIGHT + 1, set, 0);
        (validators[0], validators[1], validators[2], validators[3]) =
            (validators[1], validators[2], validators[3], validators[0]);
        epoch++;
    }
}
