// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {LedgerProof} from "./LedgerProof.sol";

/// @title The parameters that a consortium fixes permanently when it is created (contracts.md 3).
/// @notice A consortium's own contract stores these values as immutables, and a region stores them in its clone's code.
/// The contract logic reads them only through these functions, so it is the same for both.
abstract contract Terms {
    // ---- internal

    function _consortiumId() internal view virtual returns (uint256);

    function _genesis() internal view virtual returns (bytes32);

    /// @dev EIP-712 domain of the consortium's ledger.
    function _ledgerDomain() internal view virtual returns (bytes32);

    /// @dev The page (SSTORE2 address list) of the first validators. Server id i is reserved for validator i.
    function _founders() internal view virtual returns (address);

    function _lambdaBps() internal view virtual returns (uint256);

    function _exitDelay() internal view virtual returns (uint256);

    function _minStake() internal view virtual returns (uint256);

    function _unbondDelay() internal view virtual returns (uint256);

    /// @dev Reverts if this address hosts no consortium, as with the shared Regions contract. Called before money is
    /// accepted.
    function _checkPlace() internal view virtual {}

    function _ledgerDomainOf(uint256 consortiumId, bytes32 genesis) internal pure returns (bytes32) {
        return keccak256(
            abi.encode(
                LedgerProof.LEDGER_DOMAIN_TYPEHASH, keccak256("EdgeLedger"), keccak256("1"), consortiumId, genesis
            )
        );
    }
}
