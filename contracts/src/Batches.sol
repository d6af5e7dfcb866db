// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {LedgerProof} from "./LedgerProof.sol";
import {TaskMarket} from "./TaskMarket.sol";
import {ISettlement} from "./interfaces/ISettlement.sol";

/// @title Pays batches that the ledger's quorum certified (contracts.md 6, 7).
/// @notice Even a dishonest quorum cannot take more from a UE than the UE signed for (voucher) or locked. The only
/// external call of `settle` is to ecrecover, so it needs no reentrancy guard.
abstract contract Batches is ISettlement, TaskMarket {
    using LedgerProof for bytes;

    // ---- constants

    bytes32 private constant _BATCH_TYPEHASH =
        keccak256("Batch(uint256 chainId,address market,uint64 batchId,bytes32 taskRoot,bytes32 payloadHash)");
    /// @dev The kind of a SETTLEMENT transaction. The ledger prefixes a receipt's output with the transaction's kind.
    uint256 private constant _KIND = 5;

    /// @dev The sizes in bytes of the payload's records.
    uint256 private constant _COUNTS = 6;
    uint256 private constant _ROW = 10;
    uint256 private constant _SECTION = 83;
    uint256 private constant _LINE = 12;
    uint256 private constant _LOCK_LINE = 44;
    uint256 private constant _PENALTY = 15;
    /// @dev The beneficiary value that marks a penalty to be burnt.
    uint256 private constant _BURN = 255;
    /// @dev The time in which a fine stops counting against the limit.
    uint256 private constant _FINE_FADES = 1 days;

    /// @dev A credit word holds wei in its low 128 bits (enough for 10,000 lines below 2^90 each) and the number of
    /// computed tasks in its high bits.
    uint256 private constant _ONE_TASK = 1 << 128;

    // ---- external

    /// @inheritdoc ISettlement
    function settle(uint64 batchId, bytes32 taskRoot, bytes calldata payload, Certificate calldata c) external {
        (address page, uint256 epoch, uint256 last) = _readOpenHead();
        if (batchId != last + 1) revert SettlementOutOfOrder(batchId, last + 1);
        _checkReceipt(page, epoch, batchHash(batchId, taskRoot, keccak256(payload)), c);
        uint256 paid = _pay(batchId, payload);
        // Advance the batch id last. A call that runs out of gas halfway settles nothing.
        _head.batchId = uint32(last) + 1;
        emit BatchSettled(batchId, taskRoot, paid);
    }

    /// @inheritdoc ISettlement
    function verifyTask(
        uint64 batchId,
        bytes32 taskRoot,
        bytes32 payloadHash,
        Certificate calldata c,
        bytes32 leaf,
        uint256 index,
        uint256 count,
        bytes32[] calldata path
    ) external view returns (bool) {
        Head storage h = _head;
        (address page, uint256 epoch) = (h.page, h.epoch);
        _checkReceipt(page, epoch, batchHash(batchId, taskRoot, payloadHash), c);
        return LedgerProof.included(leaf, index, count, path, taskRoot);
    }

    /// @inheritdoc ISettlement
    function earned(uint16 id)
        external
        view
        returns (uint96 balance, uint56 desiredMs, uint56 actualMs, uint40 tasks)
    {
        Earned storage e = _earned[id];
        return (e.balance, e.desiredMs, e.actualMs, e.tasks);
    }

    /// @inheritdoc ISettlement
    function reputation(uint16 id) external view returns (uint256) {
        Earned storage e = _earned[id];
        return e.actualMs == 0 ? 0 : uint256(e.desiredMs) * 1e18 / e.actualMs;
    }

    /// @inheritdoc ISettlement
    function params()
        external
        view
        returns (
            uint256 consortiumId,
            bytes32 genesis,
            uint256 lambdaBps,
            uint256 exitDelay,
            uint256 minStake,
            uint256 unbondDelay
        )
    {
        return (_consortiumId(), _genesis(), _lambdaBps(), _exitDelay(), _minStake(), _unbondDelay());
    }

    // ---- public

    /// @inheritdoc ISettlement
    function batchHash(uint64 batchId, bytes32 taskRoot, bytes32 payloadHash) public view returns (bytes32) {
        return LedgerProof.hash6(
            _BATCH_TYPEHASH, block.chainid, uint256(uint160(address(this))), batchId, uint256(taskRoot), payloadHash
        );
    }

    // ---- private: proof

    /// @dev Reverts unless `c` proves a receipt with code 0 and output kind || batch. The current epoch must have
    /// certified the receipt's header, directly or through a chain of child headers.
    function _checkReceipt(address page, uint256 epoch, bytes32 batch, Certificate calldata c) private view {
        bytes calldata headers = c.headers;
        _checkCertificate(page, epoch, headers, c.view_, c.bitmap, c.signatures);
        bytes32 output;
        uint256 kind = _KIND;
        // Assembly hashes the 34 bytes of kind || batch in scratch space.
        assembly ("memory-safe") {
            mstore(0, shl(240, kind))
            mstore(2, batch)
            output := keccak256(0, 34)
        }
        bytes32 receipt = LedgerProof.hash6(
            LedgerProof.RECEIPT_TYPEHASH, uint256(c.txHash), c.receiptHeight, c.receiptIndex, 0, output
        );
        bool included = LedgerProof.included(
            LedgerProof.leafOf(receipt), c.leafIndex, headers.receiptCountOf(), c.path, headers.receiptRootOf()
        );
        if (!included) revert SettlementBadReceipt();
    }

    // ---- private: payment

    /// @dev Processes the payload in one pass. Payments accumulate in `credits`, one word per server in the payload's
    /// table, and are written to storage at the end.
    function _pay(uint64 batchId, bytes calldata payload) private returns (uint256 paid) {
        if (payload.length < _COUNTS) revert SettlementBadPayload(0);
        unchecked {
            uint256 counts = payload.word(0);
            uint256 places = counts >> 248;
            uint256 offset = _COUNTS + _ROW * places;
            if (offset > payload.length) revert SettlementBadPayload(_COUNTS);
            uint256[] memory credits = new uint256[](places);
            (offset, paid) = _paySections(batchId, payload, offset, uint16(counts >> 232), credits);
            uint256 fromLocks;
            (offset, fromLocks) = _payLocks(batchId, payload, offset, uint16(counts >> 216), credits);
            paid += fromLocks;
            offset = _penalise(payload, offset, uint8(counts >> 208), credits);
            if (offset != payload.length) revert SettlementBadPayload(offset);
            _credit(payload, credits);
        }
    }

    /// @dev Pays the sections. A section is one UE's voucher with its lines, and pays all of them or none. It is
    /// skipped without reverting if the signature is invalid, the total exceeds the cap or the balance, or the voucher
    /// has expired.
    function _paySections(uint64 batchId, bytes calldata payload, uint256 offset, uint256 sections, uint256[] memory credits)
        private
        returns (uint256, uint256 paid)
    {
        if (sections == 0) return (offset, 0);
        bytes32 domain = domainSeparator();
        unchecked {
            for (; sections != 0; --sections) {
                uint256 terms = payload.word(offset + 65); // cap u96, validUntil u40, k u8
                uint256 end = offset + _SECTION + _LINE * uint8(terms >> 112);
                if (offset + _SECTION > payload.length || end > payload.length) revert SettlementBadPayload(offset);
                uint256 total = _addLines(payload, offset + _SECTION, end, credits);
                address ue = LedgerProof.recoverAt(_voucherDigest(domain, terms), payload, offset);
                if (_spend(ue, terms, total)) {
                    paid += total;
                } else {
                    _undoLines(payload, offset + _SECTION, end, credits);
                    emit SectionSkipped(batchId, ue, total);
                }
                offset = end;
            }
        }
        return (offset, paid);
    }

    /// @dev Returns a voucher's EIP-712 digest. Assembly hashes in unallocated memory, because abi.encode would grow
    /// memory with every section.
    function _voucherDigest(bytes32 domain, uint256 terms) private pure returns (bytes32) {
        bytes32 typeHash = VOUCHER_TYPEHASH;
        bytes32 voucher;
        assembly ("memory-safe") {
            let m := mload(0x40)
            mstore(m, typeHash)
            mstore(add(m, 0x20), shr(160, terms))
            mstore(add(m, 0x40), and(shr(120, terms), 0xffffffffff))
            voucher := keccak256(m, 0x60)
        }
        return LedgerProof.typedDigest(domain, voucher);
    }

    /// @dev Takes a section's total from the UE's deposit. Returns false if the voucher or the balance does not allow
    /// it.
    /// Assembly updates `balance` and `spent`, which share a slot, with one read and one write.
    function _spend(address ue, uint256 terms, uint256 total) private returns (bool) {
        Account storage a = _account[ue];
        uint256 word;
        assembly ("memory-safe") {
            word := sload(a.slot)
        }
        unchecked {
            bool payable_ = ue != address(0) && uint96(word >> 96) + total <= terms >> 160 && uint96(word) >= total
                && block.timestamp <= uint40(terms >> 120);
            if (!payable_) return false;
            // Neither field overflows: spent + total <= cap < 2^96, and total <= balance.
            word = word + (total << 96) - total;
        }
        assembly ("memory-safe") {
            sstore(a.slot, word)
        }
        return true;
    }

    /// @dev Pays each lock line whose lock exists, has not expired and is large enough, and skips the others. The
    /// remainder of a paid lock gets deadline 0.
    function _payLocks(uint64 batchId, bytes calldata payload, uint256 offset, uint256 locks, uint256[] memory credits)
        private
        returns (uint256, uint256 paid)
    {
        unchecked {
            for (; locks != 0; --locks) {
                uint256 end = offset + _LOCK_LINE;
                if (end > payload.length) revert SettlementBadPayload(offset);
                bytes32 key = bytes32(payload.word(offset));
                uint256 amount = _addLines(payload, offset + 32, end, credits);
                Lock storage slot = _lock[key];
                Lock memory lock = slot;
                // A lock that does not exist, or that is closed, has deadline 0.
                if (block.timestamp <= lock.deadline && amount <= lock.amount) {
                    slot.amount = uint96(lock.amount - amount);
                    slot.deadline = 0;
                    paid += amount;
                } else {
                    _undoLines(payload, offset + 32, end, credits);
                    emit LockSkipped(batchId, key);
                }
                offset = end;
            }
        }
        return (offset, paid);
    }

    /// @dev Adds the lines in payload[offset:end] to `credits` (wei and task counts), and returns their sum in wei.
    /// This loop runs once per task, so it is in assembly: 290 gas per line instead of 620.
    function _addLines(bytes calldata payload, uint256 offset, uint256 end, uint256[] memory credits)
        private
        view
        returns (uint256 total)
    {
        uint256 lambda = _lambdaBps();
        uint256 bad = 0;
        assembly ("memory-safe") {
            let places := mload(credits)
            let base := add(credits, 0x20)
            let last := add(payload.offset, end)
            for { let p := add(payload.offset, offset) } lt(p, last) { p := add(p, 12) } {
                let line := calldataload(p)
                let receiver := shr(248, line)
                let executor := byte(1, line)
                if iszero(and(lt(receiver, places), lt(executor, places))) {
                    bad := sub(p, payload.offset)
                    break
                }
                let amount := mul(mul(and(shr(192, line), 0xffffffffffff), and(shr(160, line), 0xffffffff)), 1000)
                total := add(total, amount)
                let fee := div(mul(amount, lambda), 10000)
                let word := add(base, shl(5, receiver))
                mstore(word, add(mload(word), fee))
                word := add(base, shl(5, executor))
                mstore(word, add(add(mload(word), sub(amount, fee)), shl(128, 1)))
            }
        }
        // No line starts at offset 0, so `bad` is 0 only if all lines are valid.
        if (bad != 0) revert SettlementBadPayload(bad);
    }

    /// @dev Subtracts the lines of a skipped section or lock from `credits`. This is the inverse of `_addLines`, in
    /// plain Solidity.
    function _undoLines(bytes calldata payload, uint256 offset, uint256 end, uint256[] memory credits) private view {
        unchecked {
            for (; offset < end; offset += _LINE) {
                uint256 line = payload.word(offset);
                uint256 amount = uint256(uint48(line >> 192)) * uint32(line >> 160) * 1000;
                uint256 fee = amount * _lambdaBps() / BASIS_POINTS;
                credits[line >> 248] -= fee;
                credits[uint8(line >> 240)] -= amount - fee + _ONE_TASK;
            }
        }
    }

    /// @dev Applies the fines for lost disputes.
    function _penalise(bytes calldata payload, uint256 offset, uint256 penalties, uint256[] memory credits)
        private
        returns (uint256)
    {
        if (penalties == 0) return offset;
        uint256 burnt = 0;
        // Fines come out of stakes, and stakes are ether that was paid in, so no sum reaches 2^96.
        unchecked {
            for (; penalties != 0; --penalties) {
                if (offset + _PENALTY > payload.length) revert SettlementBadPayload(offset);
                uint256 penalty = payload.word(offset); // id u16, beneficiary u8, wei u96
                uint16 id = uint16(penalty >> 240);
                uint256 beneficiary = uint8(penalty >> 232);
                Server storage s = _servers[id];
                if ((beneficiary >= credits.length && beneficiary != _BURN) || s.finedAt == 0) {
                    revert SettlementBadPayload(offset);
                }
                uint256 taken = _fine(s, uint96(penalty >> 136));
                if (beneficiary == _BURN) burnt += taken;
                else credits[beneficiary] += taken;
                emit ServerPenalised(id, taken);
                offset += _PENALTY;
            }
        }
        if (burnt != 0) _counters.burnt += uint96(burnt);
        return offset;
    }

    /// @dev Takes up to `amount` from a stake, and returns what it took. Recent fines total at most a tenth of the stake
    /// that the server had before them. They fade evenly in the day after the last one, so a server loses at most a
    /// tenth at once and another tenth a day, however many batches there are.
    function _fine(Server storage s, uint256 amount) private returns (uint256 taken) {
        (uint256 stake, uint256 fined, uint256 finedAt) = (s.stake, s.fined, s.finedAt);
        unchecked {
            uint256 elapsed = block.timestamp - finedAt;
            fined = elapsed < _FINE_FADES ? fined - fined * elapsed / _FINE_FADES : 0;
            uint256 limit = (stake + fined) / TENTH;
            taken = limit > fined ? limit - fined : 0;
            if (taken > amount) taken = amount;
            (s.stake, s.fined, s.finedAt) = (uint96(stake - taken), uint96(fined + taken), uint40(block.timestamp));
        }
    }

    /// @dev Writes credits and reputation sums to storage, one slot per server. The reputation sums saturate. `open` is
    /// 1 for every registered server, so 0 means an unknown id.
    /// Assembly updates the slot's five fields with one read and one write.
    function _credit(bytes calldata payload, uint256[] memory credits) private {
        unchecked {
            for (uint256 place = 0; place < credits.length; ++place) {
                uint256 row = payload.word(_COUNTS + _ROW * place); // id u16, desiredMs u32, actualMs u32
                Earned storage e = _earned[uint16(row >> 240)];
                uint256 word;
                assembly ("memory-safe") {
                    word := sload(e.slot)
                }
                if (word >> 248 == 0) revert SettlementBadPayload(_COUNTS + _ROW * place);
                uint256 credit = credits[place];
                uint256 balance = uint96(word) + uint128(credit);
                if (balance > type(uint96).max) revert TaskMarketBadAmount();
                uint256 desired = uint56(word >> 96) + uint256(uint32(row >> 208));
                uint256 actual = uint56(word >> 152) + uint256(uint32(row >> 176));
                uint256 tasks = uint40(word >> 208) + (credit >> 128);
                if (desired > type(uint56).max) desired = type(uint56).max;
                if (actual > type(uint56).max) actual = type(uint56).max;
                if (tasks > type(uint40).max) tasks = type(uint40).max;
                word = balance | desired << 96 | actual << 152 | tasks << 208 | 1 << 248;
                assembly ("memory-safe") {
                    sstore(e.slot, word)
                }
            }
        }
    }
}
