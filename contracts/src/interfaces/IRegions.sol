// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

/// @title Several consortia that share one contract's code (contracts.md 15).
interface IRegions {
    // ---- errors

    /// @notice `place` is not a valid region where one is required, or is a region where none is allowed.
    error RegionsWrongPlace(address place);

    // ---- events

    event RegionBegun(address indexed region, bytes32 indexed genesis, uint256 consortiumId);

    // ---- functions

    /// @notice Create a consortium as a new region; anyone may call this. The region is a contract with its own storage
    /// and funds, and has every function of `Settlement`. The arguments are those of the `Settlement` constructor, and
    /// together they determine the region's address.
    function begin(
        bytes calldata validators,
        uint256 consortiumId,
        bytes32 genesis,
        uint256 lambdaBps,
        uint256 exitDelay,
        uint256 minStake,
        uint256 unbondDelay
    ) external returns (address region);

    /// @notice Store a new region's first validators. `begin` calls this; any later call reverts.
    function found(bytes calldata validators) external;

    /// @notice Like `requestExit`, but `finishExit` pays the balance into the UE's deposit in another region.
    /// If that region has ended by then, it pays the UE.
    function requestMove(address region) external;

    /// @notice Like `requestMove`, but anyone may send it for a UE that signed Move(its exitNonce, validUntil, region).
    function requestMoveFor(address ue, address region, uint40 validUntil, bytes calldata sig) external;

    /// @notice Return the region that a UE's pending exit pays into, or zero if it pays the UE itself.
    function movingTo(address ue) external view returns (address region);
}
