// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

/// @title How a consortium ends (contracts.md 16).
interface IEnding {
    // ---- errors

    /// @notice The notice has begun, so the end can be neither asked for nor cancelled.
    error EndingDecided(uint256 endsAt);
    error EndingNotRequested();
    /// @notice The header is older than the request, which was made at `requestedAt`.
    error EndingStaleAnswer(uint256 requestedAt);

    // ---- events

    /// @notice The time of the end has changed. It is 0 after an answer. `serial` counts these changes.
    event EndScheduled(uint32 serial, uint40 endsAt);
    event EndVoted(uint16 indexed id);

    // ---- functions

    /// @notice Ask for the end, as the owner or signer of a server with a stake. Unless a quorum answers within 30 days,
    /// a notice of unbondDelay begins then. There is at most one request in 30 days (ConsortiumTooEarly).
    /// A validator's signer also votes by this call, with or without a stake. The notice begins at once if a quorum of
    /// the current validators has voted within 30 days.
    function requestEnd(uint16 id) external;

    /// @notice Cancel the request; anyone may call this. The answer is any header that the current validators have
    /// certified, and whose time is not before the request's.
    function answerEnd(bytes calldata header, uint64 view_, uint256 bitmap, bytes calldata sigs) external;

    /// @notice Return the number of changes, the time of the last request, when the notice and the end begin (0 unless
    /// an end is scheduled), and how many of the current validators have voted within 30 days.
    function ending()
        external
        view
        returns (uint32 serial, uint40 requestedAt, uint40 noticeAt, uint40 endsAt, uint256 votes);
}
