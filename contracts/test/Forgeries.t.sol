// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {Quorum} from "./Quorum.sol";

/// @title I9: nothing that differs from what a quorum certified ever settles (contracts.md 12).
/// @notice The batch pays a fine, so that every octet of its payload counts.
contract Forgeries is Quorum {
    function setUp() external {
        deploy(7_200, 1 ether, 2);
    }

    function test_quorumLessOne() external {
        Batch memory batch = sound();
        bytes memory all = batch.certificate.signatures;
        bytes memory few = new bytes(all.length - 65);
        for (uint256 i = 0; i < few.length; i++) few[i] = all[i + 65];
        batch.certificate.signatures = few;
        refused(batch, 0);
        batch.certificate.bitmap &= ~uint64(1);
        refused(batch, 0);
    }

    function test_oneBitOfHeader() external {
        Batch memory batch = sound();
        flipEach(batch, batch.certificate.headers);
    }

    function test_oneBitOfSignatures() external {
        Batch memory batch = sound();
        flipEach(batch, batch.certificate.signatures);
    }

    function test_oneBitOfPayload() external {
        Batch memory batch = sound();
        flipEach(batch, batch.payload);
    }

    function test_oneBitOfWords() external {
        Batch memory batch = sound();
        for (uint256 bit = 0; bit < 256; bit++) {
            bytes32 mask = bytes32(1 << bit);
            refused(batch, mask);
            batch.certificate.path[0] ^= mask;
            refused(batch, 0);
            batch.certificate.path[0] ^= mask;
            batch.certificate.txHash ^= mask;
            refused(batch, 0);
            batch.certificate.txHash ^= mask;
        }
        settles(batch);
    }

    function test_oneBitOfNumbers() external {
        Batch memory batch = sound();
        for (uint256 bit = 0; bit < 64; bit++) {
            uint64 mask = uint64(1 << bit);
            batch.id ^= mask;
            refused(batch, 0);
            batch.id ^= mask;
            batch.certificate.view_ ^= mask;
            refused(batch, 0);
            batch.certificate.view_ ^= mask;
            batch.certificate.receiptHeight ^= mask;
            refused(batch, 0);
            batch.certificate.receiptHeight ^= mask;
            batch.certificate.bitmap ^= mask;
            refused(batch, 0);
            batch.certificate.bitmap ^= mask;
            if (bit >= 32) continue;
            batch.certificate.receiptIndex ^= uint32(mask);
            refused(batch, 0);
            batch.certificate.receiptIndex ^= uint32(mask);
            batch.certificate.leafIndex ^= uint32(mask);
            refused(batch, 0);
            batch.certificate.leafIndex ^= uint32(mask);
        }
        settles(batch);
    }

    // ---- private

    /// @dev Server 1 loses five wei to server 0.
    function sound() private view returns (Batch memory) {
        bytes memory counts = abi.encodePacked(uint8(2), uint16(0), uint16(0), uint8(1));
        bytes memory rows = abi.encodePacked(uint16(0), uint32(1), uint32(1), uint16(1), uint32(2), uint32(2));
        return certified(1, bytes.concat(counts, rows, abi.encodePacked(uint16(1), uint8(0), uint96(5))));
    }

    /// @dev data: a part of the batch, in place.
    function flipEach(Batch memory batch, bytes memory data) private {
        for (uint256 bit = 0; bit < 8 * data.length; bit++) {
            bytes1 mask = bytes1(uint8(1 << bit % 8));
            data[bit / 8] ^= mask;
            refused(batch, 0);
            data[bit / 8] ^= mask;
        }
        settles(batch);
    }

    function refused(Batch memory batch, bytes32 taskRoot) private {
        try market.settle(batch.id, taskRoot, batch.payload, batch.certificate) {
            revert("I9: a forgery settled");
        } catch {}
    }

    /// @dev Without this a batch that nobody would take proved nothing.
    function settles(Batch memory batch) private {
        market.settle(batch.id, 0, batch.payload, batch.certificate);
        (uint96 earned,,,) = market.earned(0);
        require(earned == 5, "the sound batch paid something else");
    }
}
