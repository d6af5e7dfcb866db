// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {Batches} from "./Batches.sol";

/// @title A consortium's own (unshared) contract. Its fixed parameters are immutables.
contract Settlement is Batches {
    // ---- immutables

    uint256 internal immutable CONSORTIUM_ID;
    bytes32 internal immutable GENESIS;
    bytes32 internal immutable LEDGER_DOMAIN;
    uint256 internal immutable MIN_STAKE;
    uint256 internal immutable UNBOND_DELAY;
    address private immutable FOUNDERS;
    uint256 internal immutable LAMBDA_BPS;
    uint256 internal immutable EXIT_DELAY;
    uint256 private immutable _CHAIN_ID;
    bytes32 private immutable _DOMAIN;

    // ---- constructor

    constructor(
        bytes memory validators,
        uint256 consortiumId,
        bytes32 genesis,
        uint256 lambdaBps,
        uint256 exitDelay,
        uint256 minStake,
        uint256 unbondDelay
    ) {
        CONSORTIUM_ID = consortiumId;
        GENESIS = genesis;
        LEDGER_DOMAIN = _ledgerDomainOf(consortiumId, genesis);
        MIN_STAKE = minStake;
        UNBOND_DELAY = unbondDelay;
        FOUNDERS = _found(validators, minStake);
        _checkDelays(lambdaBps, exitDelay, unbondDelay);
        LAMBDA_BPS = lambdaBps;
        EXIT_DELAY = exitDelay;
        _CHAIN_ID = block.chainid;
        _DOMAIN = _domain();
    }

    // ---- public

    function domainSeparator() public view override returns (bytes32) {
        return block.chainid == _CHAIN_ID ? _DOMAIN : _domain();
    }

    // ---- internal: the terms

    function _consortiumId() internal view override returns (uint256) {
        return CONSORTIUM_ID;
    }

    function _genesis() internal view override returns (bytes32) {
        return GENESIS;
    }

    function _ledgerDomain() internal view override returns (bytes32) {
        return LEDGER_DOMAIN;
    }

    function _founders() internal view override returns (address) {
        return FOUNDERS;
    }

    function _lambdaBps() internal view override returns (uint256) {
        return LAMBDA_BPS;
    }

    function _exitDelay() internal view override returns (uint256) {
        return EXIT_DELAY;
    }

    function _minStake() internal view override returns (uint256) {
        return MIN_STAKE;
    }

    function _unbondDelay() internal view override returns (uint256) {
        return UNBOND_DELAY;
    }
}
