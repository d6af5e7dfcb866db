// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {Clones} from "@openzeppelin/contracts/proxy/Clones.sol";

import {Batches} from "./Batches.sol";
import {LedgerProof} from "./LedgerProof.sol";
import {IRegions} from "./interfaces/IRegions.sol";
import {ITaskMarket} from "./interfaces/ITaskMarket.sol";

/// @title Code shared by many consortia, each in its own region (contracts.md 15).
/// @notice A region is a minimal clone (ERC-1167) that runs this code with its own storage and funds. Its fixed
/// parameters are appended to the clone's code as eight words, so they determine its address. The shared contract
/// itself holds no state or funds.
contract Regions is IRegions, Batches {
    // ---- constants

    bytes32 private constant _MOVE_TYPEHASH = keccak256("Move(uint24 nonce,uint40 validUntil,address region)");
    /// @dev The size in bytes of a clone's code before its parameter words.
    uint256 private constant _CLONE = 45;

    /// @dev The indexes of the parameter words.
    uint256 private constant _CONSORTIUM_ID = 0;
    uint256 private constant _GENESIS = 1;
    uint256 private constant _LAMBDA_BPS = 2;
    uint256 private constant _EXIT_DELAY = 3;
    uint256 private constant _MIN_STAKE = 4;
    uint256 private constant _UNBOND_DELAY = 5;
    uint256 private constant _LEDGER_DOMAIN = 6;
    // The last word is the hash of the first validators. It is never used, except to determine the clone's address.
    uint256 private constant _WORDS = 8;

    // ---- storage (after that of Batches)

    mapping(address ue => address region) private _moving;

    // ---- external

    /// @inheritdoc IRegions
    function begin(
        bytes calldata validators,
        uint256 consortiumId,
        bytes32 genesis,
        uint256 lambdaBps,
        uint256 exitDelay,
        uint256 minStake,
        uint256 unbondDelay
    ) external returns (address region) {
        if (_isClone(address(this))) revert RegionsWrongPlace(address(this));
        _checkDelays(lambdaBps, exitDelay, unbondDelay);
        bytes memory words = abi.encode(
            consortiumId,
            genesis,
            lambdaBps,
            exitDelay,
            minStake,
            unbondDelay,
            _ledgerDomainOf(consortiumId, genesis),
            keccak256(validators)
        );
        region = Clones.cloneDeterministicWithImmutableArgs(address(this), words, 0);
        emit RegionBegun(region, genesis, consortiumId);
        Regions(region).found(validators);
    }

    /// @inheritdoc IRegions
    function found(bytes calldata validators) external {
        _checkPlace();
        if (_head.page != address(0)) revert RegionsWrongPlace(address(this));
        _found(validators, _minStake());
    }

    /// @inheritdoc IRegions
    function requestMove(address region) external {
        _requestMove(msg.sender, region);
    }

    /// @inheritdoc IRegions
    function requestMoveFor(address ue, address region, uint40 validUntil, bytes calldata sig) external {
        if (block.timestamp > validUntil) revert TaskMarketBadDeadline(validUntil);
        bytes32 move = keccak256(abi.encode(_MOVE_TYPEHASH, _account[ue].exitNonce, validUntil, region));
        address signer = LedgerProof.recover(LedgerProof.typedDigest(domainSeparator(), move), sig);
        if (signer == address(0) || signer != ue) revert TaskMarketBadSignature();
        _requestMove(ue, region);
    }

    /// @inheritdoc IRegions
    function movingTo(address ue) external view returns (address region) {
        return _moving[ue];
    }

    // ---- public

    function domainSeparator() public view override returns (bytes32) {
        return _domain();
    }

    // ---- internal: the terms

    function _consortiumId() internal view override returns (uint256) {
        return _word(_CONSORTIUM_ID);
    }

    function _genesis() internal view override returns (bytes32) {
        return bytes32(_word(_GENESIS));
    }

    function _ledgerDomain() internal view override returns (bytes32) {
        return bytes32(_word(_LEDGER_DOMAIN));
    }

    /// @dev The founders' page is the clone's first CREATE (nonce 1), so its address can be computed.
    function _founders() internal view override returns (address) {
        return address(uint160(uint256(keccak256(abi.encodePacked(hex"d694", address(this), hex"01")))));
    }

    function _lambdaBps() internal view override returns (uint256) {
        return _word(_LAMBDA_BPS);
    }

    function _exitDelay() internal view override returns (uint256) {
        return _word(_EXIT_DELAY);
    }

    function _minStake() internal view override returns (uint256) {
        return _word(_MIN_STAKE);
    }

    function _unbondDelay() internal view override returns (uint256) {
        return _word(_UNBOND_DELAY);
    }

    function _checkPlace() internal view override {
        if (!_isClone(address(this))) revert RegionsWrongPlace(address(this));
    }

    /// @dev Sends the deposit to the region that the UE moves to. If there is none, or it refuses because it has ended,
    /// the UE gets the money, so a move cannot trap it. A sender cannot choose that by giving too little gas: the 64th
    /// that a failed call leaves does not pay for the transfer.
    function _payOut(address ue, uint256 amount) internal override {
        address region = _moving[ue];
        if (region != address(0)) {
            delete _moving[ue];
            if (amount == 0) return;
            // slither-disable-next-line arbitrary-send-eth : `requestMove` takes no place but a region, and its UE says which.
            try ITaskMarket(region).depositFor{value: amount}(ue) {
                return;
            } catch {}
        }
        _send(ue, amount);
    }

    // ---- private

    function _requestMove(address ue, address region) private {
        if (region == address(this) || !_isRegion(region)) revert RegionsWrongPlace(region);
        _moving[ue] = region;
        _requestExit(ue);
    }

    /// @dev Whether `begin` created `region`. If so, its address is the CREATE2 address for its parameter words and the
    /// shared contract.
    function _isRegion(address region) private view returns (bool) {
        if (!_isClone(region)) return false;
        bytes memory words = Clones.fetchCloneArgs(region);
        address shared = _shared();
        return region == Clones.predictDeterministicAddressWithImmutableArgs(shared, words, 0, shared);
    }

    /// @dev Distinguishes clones from the shared contract, whose code is longer.
    function _isClone(address place) private view returns (bool) {
        return place.code.length == _CLONE + 32 * _WORDS;
    }

    /// @dev Returns the shared contract's address. Assembly reads it from the clone's code.
    function _shared() private view returns (address shared) {
        assembly ("memory-safe") {
            extcodecopy(address(), 0, 10, 0x20)
            shared := shr(96, mload(0))
        }
    }

    /// @dev Returns parameter word `place`. Assembly copies it from the running clone's code through scratch space.
    function _word(uint256 place) private view returns (uint256 value) {
        uint256 offset = _CLONE + 32 * place;
        assembly ("memory-safe") {
            extcodecopy(address(), 0, offset, 0x20)
            value := mload(0)
        }
    }
}
