// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {SSTORE2} from "solady/src/utils/SSTORE2.sol";

import {LedgerProof} from "./LedgerProof.sol";
import {Terms} from "./Terms.sol";
import {IConsortium} from "./interfaces/IConsortium.sol";

/// @title The validator set of each epoch, the server registry, and the servers' stakes.
/// @notice The contract has no owner, no admin and no pause switch. The validator set changes only through a header
/// that the current set certified.
abstract contract Consortium is IConsortium, Terms {
    // ---- constants

    uint256 private constant _MIN_VALIDATORS = 4;
    uint256 private constant _MAX_VALIDATORS = 64;
    uint256 internal constant ADDRESS = 20;
    /// @dev Divisor of a stake. A tenth is the bounty for a slashing report, and the most that recent fines may take.
    uint256 internal constant TENTH = 10;

    // ---- types

    /// @dev One slot, so that `settle` learns all of it with one read.
    struct Head {
        address page;
        uint24 epoch;
        uint32 batchId;
        uint40 endsAt;
    }

    /// @dev A fine touches only the first slot. `fined` is the sum of recent fines at the time `finedAt`, which is 0
    /// only for an unknown server. `otherSigner` is 0 if the owner is the signer, which spares most servers a slot.
    struct Server {
        uint96 stake;
        uint96 fined;
        uint40 finedAt;
        address owner;
        uint40 unbondAt;
        address otherSigner;
        bytes32 metaHash;
    }

    struct Counters {
        uint16 serverCount;
        uint96 burnt;
    }

    // ---- storage

    Head internal _head;
    mapping(uint16 id => Server) internal _servers;
    /// @dev Server id + 1. Entries are never cleared, so a signer address cannot register twice.
    mapping(address signer => uint256) private _serverOf;
    Counters internal _counters;

    // ---- external

    /// @inheritdoc IConsortium
    function register(address owner, bytes32 metaHash) external payable returns (uint16 id) {
        _checkOpen();
        if (owner == address(0)) revert ConsortiumNotOwner();
        if (msg.value < _minStake() || msg.value > type(uint96).max) revert ConsortiumBadStake();
        if (_serverOf[msg.sender] != 0) revert ConsortiumSignerTaken(msg.sender);
        uint256 place = _placeOn(_founders(), msg.sender);
        if (place != 0) {
            id = uint16(place - 1);
        } else {
            id = _counters.serverCount;
            if (id == type(uint16).max) revert ConsortiumFull();
            _counters.serverCount = id + 1;
        }
        _serverOf[msg.sender] = uint256(id) + 1;
        Server storage s = _servers[id];
        (s.stake, s.finedAt, s.owner, s.metaHash) = (uint96(msg.value), uint40(block.timestamp), owner, metaHash);
        if (owner != msg.sender) s.otherSigner = msg.sender;
        _openEarnings(id);
        emit ServerRegistered(id, owner, msg.sender, metaHash, msg.value);
    }

    /// @inheritdoc IConsortium
    function setMeta(uint16 id, bytes32 metaHash) external {
        _ownedBySender(id).metaHash = metaHash;
        emit ServerMetaChanged(id, metaHash);
    }

    /// @inheritdoc IConsortium
    function unbond(uint16 id) external {
        Server storage s = _ownedBySender(id);
        if (s.unbondAt != 0) revert ConsortiumTooEarly(s.unbondAt);
        _unbondAt(id, block.timestamp + _unbondDelay());
        // Only a quorum can remove a validator. If none is left, the stake comes out with the end.
        if (s.stake != 0 && _isValidator(_signerOf(s))) _tryRequest();
    }

    /// @inheritdoc IConsortium
    function withdrawStake(uint16 id) external {
        Server storage s = _ownedBySender(id);
        uint256 when = s.unbondAt;
        if (!_hasPassed(_head.endsAt)) {
            if (when == 0 || _isValidator(_signerOf(s))) revert ConsortiumStakeLocked();
            if (block.timestamp < when) revert ConsortiumTooEarly(when);
        } else if (when == 0) {
            _unbondAt(id, block.timestamp); // nodes take a stake that is gone without unbonding for a slashed one
        }
        uint256 stake = s.stake;
        if (stake == 0) revert ConsortiumBadStake();
        s.stake = 0;
        emit StakeReturned(id, msg.sender, stake);
        _send(msg.sender, stake);
    }

    /// @inheritdoc IConsortium
    function slash(
        uint8 phase,
        uint64 epoch,
        uint64 view_,
        uint64 height,
        bytes32 hashA,
        bytes calldata sigA,
        bytes32 hashB,
        bytes calldata sigB
    ) external {
        _checkNotEnded(_head.endsAt);
        if (hashA == hashB || (phase != LedgerProof.PREPARE && phase != LedgerProof.COMMIT)) revert ConsortiumNoFault();
        address signer = LedgerProof.recover(_voteDigest(phase, epoch, view_, height, hashA), sigA);
        if (
            signer == address(0)
                || signer != LedgerProof.recover(_voteDigest(phase, epoch, view_, height, hashB), sigB)
        ) revert ConsortiumNoFault();
        uint16 id = _idOf(signer);
        uint256 stake = _servers[id].stake;
        if (stake == 0) revert ConsortiumBadStake();
        uint256 bounty = stake / TENTH;
        _servers[id].stake = 0;
        _counters.burnt += uint96(stake - bounty);
        emit ServerSlashed(id, msg.sender, stake);
        _send(msg.sender, bounty);
    }

    /// @inheritdoc IConsortium
    function advanceEpoch(
        bytes calldata header,
        uint64 view_,
        uint256 bitmap,
        bytes calldata sigs,
        uint64 firstHeight,
        bytes calldata validators,
        bytes32 paramsHash
    ) external {
        (address page, uint256 current,) = _readOpenHead();
        if (header.length != LedgerProof.HEADER) revert LedgerProof.LedgerProofBadHeader(header.length);
        _checkCertificate(page, current, header, view_, bitmap, sigs);
        uint24 epoch = uint24(current) + 1;
        bytes32 announced = keccak256(
            abi.encode(LedgerProof.EPOCH_TYPEHASH, epoch, firstHeight, keccak256(validators), paramsHash)
        );
        if (
            firstHeight != LedgerProof.heightOf(header, 0) + 1 || announced != LedgerProof.nextEpochOf(header)
        ) revert ConsortiumBadHeader();
        bytes memory set = validators;
        _checkSet(set);
        for (uint256 offset = 0; offset < set.length; offset += ADDRESS) {
            // Check only registration; the ledger checks stakes when it approves the set. The set is already certified.
            // If it were refused here because a member has since been fined or has left, no batch could ever be settled
            // again.
            _idOf(_addressAt(set, offset));
        }
        address next = SSTORE2.write(set);
        (_head.page, _head.epoch) = (next, epoch);
        emit EpochAdvanced(epoch, firstHeight, next);
        _restartUnbonding(page, next);
    }

    /// @inheritdoc IConsortium
    function head() external view returns (address page, uint32 epoch, uint64 batchId) {
        return (_head.page, _head.epoch, _head.batchId);
    }

    /// @inheritdoc IConsortium
    function server(uint16 id)
        external
        view
        returns (address owner, uint96 stake, address signer, uint40 unbondAt, bytes32 metaHash)
    {
        Server storage s = _known(id);
        return (s.owner, s.stake, _signerOf(s), s.unbondAt, s.metaHash);
    }

    /// @inheritdoc IConsortium
    function serverOf(address signer) external view returns (uint256) {
        return _serverOf[signer];
    }

    /// @inheritdoc IConsortium
    function counters() external view returns (uint16 serverCount, uint96 burnt) {
        return (_counters.serverCount, _counters.burnt);
    }

    // ---- internal

    /// @dev Stores the first validators with SSTORE2 and returns the address of that page. Called once.
    function _found(bytes memory validators, uint256 minStake) internal returns (address page) {
        if (minStake > type(uint96).max) revert ConsortiumBadStake();
        _checkSet(validators);
        page = SSTORE2.write(validators);
        _head.page = page;
        _counters.serverCount = uint16(validators.length / ADDRESS);
    }

    /// @dev Makes a new server's earnings slot non-zero, so that its first credit costs only a storage update.
    function _openEarnings(uint16 id) internal virtual;

    /// @dev Requests the end, and returns whether that was possible now.
    function _tryRequest() internal virtual returns (bool);

    function _signerOf(Server storage s) internal view returns (address) {
        return s.otherSigner == address(0) ? s.owner : s.otherSigner;
    }

    function _isValidator(address signer) internal view returns (bool) {
        return _placeOn(_head.page, signer) != 0;
    }

    /// @dev Reverts unless this is a consortium that has not ended. Called before money is accepted.
    function _checkOpen() internal view {
        _checkPlace();
        _checkNotEnded(_head.endsAt);
    }

    /// @dev Whether an end at `endsAt` has come. 0 stands for no end.
    function _hasPassed(uint256 endsAt) internal view returns (bool) {
        return endsAt != 0 && block.timestamp >= endsAt;
    }

    function _known(uint16 id) internal view returns (Server storage s) {
        s = _servers[id];
        if (s.owner == address(0)) revert ConsortiumUnknownServer();
    }

    function _ownedBySender(uint16 id) internal view returns (Server storage s) {
        s = _known(id);
        if (s.owner != msg.sender) revert ConsortiumNotOwner();
    }

    /// @dev Returns the fields of `_head` with a single storage read. Reverts if the consortium has ended.
    function _readOpenHead() internal view returns (address page, uint256 epoch, uint256 batchId) {
        Head storage h = _head;
        uint256 endsAt;
        (page, epoch, batchId, endsAt) = (h.page, h.epoch, h.batchId, h.endsAt);
        _checkNotEnded(endsAt);
    }

    /// @dev Sends ether and forwards all gas. This must be the last step of a call, after every write and event.
    /// A receiver that calls back then finds what a later transaction would find, so no reentrancy guard is needed.
    function _send(address to, uint256 amount) internal {
        // slither-disable-next-line arbitrary-send-eth : every caller pays what it has just taken off that party's state.
        (bool sent,) = to.call{value: amount}("");
        if (!sent) revert ConsortiumSendFailed(to);
    }

    /// @dev Reverts unless the last header carries a commit certificate of the current epoch. All signatures are
    /// checked against one digest, so votes of different views cannot be combined.
    function _checkCertificate(
        address page,
        uint256 current,
        bytes calldata headers,
        uint64 view_,
        uint256 bitmap,
        bytes calldata signatures
    ) internal view {
        bytes32 hash = LedgerProof.lastHash(headers);
        uint256 last;
        unchecked {
            last = headers.length - LedgerProof.HEADER; // `lastHash` has found at least one header
        }
        uint256 epoch = LedgerProof.epochOf(headers, last);
        if (epoch != current) revert ConsortiumWrongEpoch(epoch, current);
        bytes32 digest =
            _voteDigest(LedgerProof.COMMIT, epoch, view_, LedgerProof.heightOf(headers, last), hash);
        LedgerProof.checkVotes(page, digest, bitmap, signatures);
    }

    /// @dev Returns the address at an unaligned byte offset of a packed list. Callers keep `offset` in bounds.
    function _addressAt(bytes memory set, uint256 offset) internal pure returns (address value) {
        assembly ("memory-safe") {
            value := shr(96, mload(add(add(set, 0x20), offset)))
        }
    }

    // ---- private

    function _checkNotEnded(uint256 endsAt) private view {
        if (_hasPassed(endsAt)) revert ConsortiumEnded(endsAt);
    }

    function _unbondAt(uint16 id, uint256 when) private {
        _servers[id].unbondAt = uint40(when);
        emit ServerUnbonding(id, uint40(when));
    }

    /// @dev Starts the delay again for each unbonding validator that is not on the next page. Otherwise it could take
    /// its stake in the second of its removal, before anybody can show its last votes to `slash`.
    function _restartUnbonding(address page, address next) private {
        bytes memory before = page.code;
        bytes memory set = next.code;
        for (uint256 offset = 1; offset < before.length; offset += ADDRESS) {
            address signer = _addressAt(before, offset);
            if (_placeIn(set, signer) != 0) continue;
            uint256 place = _serverOf[signer]; // a founder may never have registered
            if (place != 0 && _servers[uint16(place - 1)].unbondAt != 0) {
                _unbondAt(uint16(place - 1), block.timestamp + _unbondDelay());
            }
        }
    }

    function _voteDigest(uint256 phase, uint256 epoch, uint256 view_, uint256 height, bytes32 hash)
        private
        view
        returns (bytes32)
    {
        return LedgerProof.voteDigest(_ledgerDomain(), phase, epoch, view_, height, hash);
    }

    function _idOf(address signer) private view returns (uint16) {
        uint256 place = _serverOf[signer];
        if (place == 0) revert ConsortiumUnknownServer();
        return uint16(place - 1);
    }

    /// @dev Returns the 1-based position of `signer` on a validator page, or 0 if it is not on the page.
    function _placeOn(address page, address signer) private view returns (uint256) {
        return _placeIn(page.code, signer);
    }

    /// @dev The same for a page's code.
    function _placeIn(bytes memory code, address signer) private pure returns (uint256) {
        unchecked {
            for (uint256 offset = 1; offset < code.length; offset += ADDRESS) {
                if (_addressAt(code, offset) == signer) return offset / ADDRESS + 1;
            }
        }
        return 0;
    }

    /// @dev Reverts unless the set has 4..64 distinct non-zero addresses. Quadratic, but it runs once per epoch.
    function _checkSet(bytes memory set) private pure {
        uint256 length = set.length;
        if (
            length % ADDRESS != 0 || length < _MIN_VALIDATORS * ADDRESS || length > _MAX_VALIDATORS * ADDRESS
        ) revert ConsortiumBadValidators();
        unchecked {
            for (uint256 offset = 0; offset < length; offset += ADDRESS) {
                address validator = _addressAt(set, offset);
                if (validator == address(0)) revert ConsortiumBadValidators();
                for (uint256 earlier = 0; earlier < offset; earlier += ADDRESS) {
                    if (_addressAt(set, earlier) == validator) revert ConsortiumBadValidators();
                }
            }
        }
    }
}
