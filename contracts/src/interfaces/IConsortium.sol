// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

/// @title Validator sets, servers and their stakes (contracts.md 7).
interface IConsortium {
    // ---- errors

    error ConsortiumBadValidators();
    error ConsortiumWrongEpoch(uint256 given, uint256 current);
    error ConsortiumBadHeader();
    error ConsortiumNotOwner();
    error ConsortiumTooEarly(uint256 when);
    error ConsortiumBadStake();
    error ConsortiumSignerTaken(address signer);
    error ConsortiumUnknownServer();
    error ConsortiumFull();
    error ConsortiumStakeLocked();
    error ConsortiumNoFault();
    error ConsortiumSendFailed(address to);
    error ConsortiumEnded(uint256 when);

    // ---- events

    event EpochAdvanced(uint64 indexed epoch, uint64 firstHeight, address indexed page);
    event ServerRegistered(
        uint16 indexed id, address indexed owner, address indexed signer, bytes32 metaHash, uint256 stake
    );
    event ServerMetaChanged(uint16 indexed id, bytes32 metaHash);
    event ServerUnbonding(uint16 indexed id, uint40 when);
    event StakeReturned(uint16 indexed id, address indexed owner, uint256 amount);
    event ServerSlashed(uint16 indexed id, address indexed reporter, uint256 stake);
    event ServerPenalised(uint16 indexed id, uint256 amount);

    // ---- functions

    /// @notice Register a server. The sender becomes its permanent signer, and the value sent is its stake (at least
    /// minStake). Validator i of the first validator set becomes server i. Any other sender gets the next free id after
    /// those.
    /// @param owner the address that may call setMeta, unbond and withdraw; must not be zero (ConsortiumNotOwner).
    /// @param metaHash keccak of the canonical metadata document that the server serves itself.
    function register(address owner, bytes32 metaHash) external payable returns (uint16 id);

    function setMeta(uint16 id, bytes32 metaHash) external;

    /// @notice Start unbonding: the stake can be withdrawn after unbondDelay. Allowed only once per server.
    /// A validator's delay starts again when it is removed. Its call also requests the end, but is no vote for it.
    function unbond(uint16 id) external;

    /// @notice Pay the stake to the owner. Requires that the delay has passed and that the signer is not a validator,
    /// or that the consortium has ended.
    function withdrawStake(uint16 id) external;

    /// @notice Slash a signer that voted for two different hashes in the same phase, epoch, view and height. The sender
    /// gets 10 % of the stake, and the rest is burnt (it stays locked in the contract). Votes of any epoch count,
    /// until the consortium has ended.
    /// Reverts with ConsortiumBadStake if no stake is left.
    function slash(
        uint8 phase,
        uint64 epoch,
        uint64 view_,
        uint64 height,
        bytes32 hashA,
        bytes calldata sigA,
        bytes32 hashB,
        bytes calldata sigB
    ) external;

    /// @notice Advance to the ledger's next epoch. Certificates of the old epoch are refused from then on.
    /// @param header the last header of the epoch, packed, 220 bytes.
    /// @param validators the next validators' addresses, 20 bytes each, in index order; all must be registered.
    function advanceEpoch(
        bytes calldata header,
        uint64 view_,
        uint256 bitmap,
        bytes calldata sigs,
        uint64 firstHeight,
        bytes calldata validators,
        bytes32 paramsHash
    ) external;

    /// @notice Return the validator page (a contract whose code is the packed addresses), the epoch, and the id of the
    /// last settled batch.
    function head() external view returns (address page, uint32 epoch, uint64 batchId);

    /// @notice A registered server; reverts for an unknown id.
    function server(uint16 id)
        external
        view
        returns (address owner, uint96 stake, address signer, uint40 unbondAt, bytes32 metaHash);

    /// @notice Id + 1 of the server with this signer; 0 if it never registered.
    function serverOf(address signer) external view returns (uint256);

    /// @notice Return the number of server ids assigned or reserved for the first validators, and the total wei burnt.
    function counters() external view returns (uint16 serverCount, uint96 burnt);
}
