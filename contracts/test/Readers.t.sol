// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {PlainPayload} from "./PlainPayload.sol";
import {Quorum} from "./Quorum.sol";

/// @title I10: the contract reads a payload as plain Solidity does (contracts.md 12).
/// @notice Sound payloads credit the same sums; spoilt ones are taken by both, or refused by both at the same octet.
contract Readers is Quorum {
    uint256 private constant _SERVERS = 4;
    uint256 private constant _LAMBDA_BPS = 1_000;
    uint256 private constant _UE = 101;
    uint256 private constant _LOCKS = 2;

    PlainPayload private _plain;
    uint256 private _seed;

    function setUp() external {
        deploy(7_200, 1 ether, _SERVERS);
        _plain = new PlainPayload();
        VM.deal(address(this), 1 << 95);
        market.depositFor{value: 1 << 90}(VM.addr(_UE));
        for (uint256 i = 0; i < _LOCKS; i++) market.open{value: 1 << 60}(bytes32(i), uint40(block.timestamp + 1 days));
    }

    function test_soundPayload(uint256 seed) external {
        _seed = seed;
        (bytes memory payload, bool[] memory sections, bool[] memory locks) = drawn(0);
        PlainPayload.Result memory read = _plain.read(payload, _SERVERS, _LAMBDA_BPS, sections, locks);
        Batch memory batch = certified(1, payload);
        market.settle(1, 0, payload, batch.certificate);
        for (uint16 id = 0; id < _SERVERS; id++) {
            (uint256 credit, uint256 tasks) = (0, 0);
            for (uint256 place = 0; place < read.credits.length; place++) {
                if (uint8(payload[7 + 10 * place]) != id) continue;
                (credit, tasks) = (credit + read.credits[place], tasks + read.tasks[place]);
            }
            (uint96 earned,,, uint40 computed) = market.earned(id);
            require(earned == credit && computed == tasks, "I10: another sum");
        }
    }

    function test_spoiltPayload(uint256 seed) external {
        _seed = seed;
        (bytes memory payload,,) = drawn(below(2));
        payload = spoilt(payload);
        Batch memory batch = certified(1, payload);
        uint256 fast = 0;
        uint256 slow = 0;
        try market.settle(1, 0, payload, batch.certificate) {}
        catch (bytes memory refusal) {
            fast = 1 + offsetIn(refusal, bytes4(keccak256("SettlementBadPayload(uint256)")));
        }
        try _plain.read(payload, _SERVERS, _LAMBDA_BPS, new bool[](0), new bool[](0)) {}
        catch (bytes memory refusal) {
            slow = 1 + offsetIn(refusal, PlainPayload.PlainBadPayload.selector);
        }
        require(fast == slow, "I10: refused by one, or elsewhere");
    }

    // ---- private

    /// @param beyond how many places that the table does not have lines may name.
    function drawn(uint256 beyond)
        private
        returns (bytes memory payload, bool[] memory sections, bool[] memory locks)
    {
        uint256 places = below(5);
        sections = new bool[](below(4));
        locks = new bool[](places == 0 ? 0 : below(_LOCKS + 1));
        uint256 fines = below(3);
        payload = abi.encodePacked(uint8(places), uint16(sections.length), uint16(locks.length), uint8(fines));
        for (uint256 i = 0; i < places; i++) {
            payload = abi.encodePacked(payload, uint16(below(_SERVERS)), uint32(below(9)), uint32(below(9)));
        }
        for (uint256 i = 0; i < sections.length; i++) {
            sections[i] = below(3) != 0;
            // A voucher that has ended pays nothing.
            payload = bytes.concat(payload, voucher(_UE, type(uint96).max, sections[i] ? type(uint40).max : 0));
            uint256 lines = places == 0 ? 0 : below(4);
            payload = abi.encodePacked(payload, uint8(lines));
            for (; lines != 0; lines--) payload = bytes.concat(payload, line(places + beyond, 1 << 40));
        }
        for (uint256 i = 0; i < locks.length; i++) {
            locks[i] = below(3) != 0;
            bytes32 key = locks[i] ? market.lockKey(address(this), bytes32(i)) : bytes32(i);
            payload = bytes.concat(payload, key, line(places + beyond, 1 << 16));
        }
        for (; fines != 0; fines--) {
            uint256 beneficiary = places == 0 ? 255 : below(places);
            payload = abi.encodePacked(payload, uint16(below(_SERVERS)), uint8(beneficiary), uint96(0));
        }
    }

    function line(uint256 places, uint256 fuel) private returns (bytes memory) {
        return abi.encodePacked(uint8(below(places)), uint8(below(places)), uint48(below(fuel)), uint32(below(1 << 32)));
    }

    /// @dev Cut off, longer, with another octet, with other counts, or as it is.
    function spoilt(bytes memory payload) private returns (bytes memory) {
        uint256 how = below(5);
        if (how == 0) {
            uint256 length = below(payload.length);
            assembly ("memory-safe") {
                mstore(payload, length)
            }
        } else if (how == 1) {
            payload = bytes.concat(payload, new bytes(1 + below(90)));
        } else if (how < 4) {
            payload[below(how == 2 ? payload.length : 6)] = bytes1(uint8(below(256)));
        }
        return payload;
    }

    function below(uint256 end) private returns (uint256) {
        _seed = uint256(keccak256(abi.encode(_seed)));
        return _seed % end;
    }

    function offsetIn(bytes memory refusal, bytes4 expected) private pure returns (uint256 offset) {
        require(bytes4(refusal) == expected, "I10: another refusal");
        assembly ("memory-safe") {
            offset := mload(add(refusal, 0x24))
        }
    }
}
