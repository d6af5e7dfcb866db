// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {Consortium} from "./Consortium.sol";
import {LedgerProof} from "./LedgerProof.sol";
import {IEnding} from "./interfaces/IEnding.sol";

/// @title Schedules and cancels the end of a consortium (contracts.md 16).
/// @notice The end follows a notice of unbondDelay, in which batches are still paid and evidence still counts. The notice
/// begins when a quorum has voted for it, or when a request has had no answer for 30 days. Then nothing can cancel it.
abstract contract Ending is IEnding, Consortium {
    // ---- constants

    /// @dev The time for an answer, the least time between two requests, and the life of a vote.
    uint256 private constant _PERIOD = 30 days;

    // ---- types

    struct Request {
        uint32 serial;
        uint40 requestedAt;
    }

    // ---- storage (after Consortium's)

    Request private _request;
    mapping(address signer => uint256 until) private _voteEnds;

    // ---- external

    /// @inheritdoc IEnding
    function requestEnd(uint16 id) external {
        Server storage s = _known(id);
        bool isSigner = msg.sender == _signerOf(s);
        if (!isSigner && msg.sender != s.owner) revert ConsortiumNotOwner();
        if (_isDecided()) revert EndingDecided(_head.endsAt);
        if (isSigner && _isValidator(msg.sender)) {
            _voteEnds[msg.sender] = block.timestamp + _PERIOD;
            emit EndVoted(id);
            if (_votes() >= LedgerProof.quorum(_head.page.code.length / ADDRESS)) {
                _schedule(block.timestamp + _unbondDelay());
            } else {
                _tryRequest();
            }
        } else {
            if (s.stake == 0) revert ConsortiumBadStake();
            if (!_tryRequest()) revert ConsortiumTooEarly(_request.requestedAt + _PERIOD);
        }
    }

    /// @inheritdoc IEnding
    function answerEnd(bytes calldata header, uint64 view_, uint256 bitmap, bytes calldata sigs) external {
        Head memory h = _head;
        if (h.endsAt == 0) revert EndingNotRequested();
        if (_isDecided()) revert EndingDecided(h.endsAt);
        if (header.length != LedgerProof.HEADER) revert LedgerProof.LedgerProofBadHeader(header.length);
        uint256 requestedAt = _request.requestedAt;
        if (LedgerProof.timeMsOf(header) < requestedAt * 1000) revert EndingStaleAnswer(requestedAt);
        _checkCertificate(h.page, h.epoch, header, view_, bitmap, sigs);
        _schedule(0);
    }

    /// @inheritdoc IEnding
    function ending()
        external
        view
        returns (uint32 serial, uint40 requestedAt, uint40 noticeAt, uint40 endsAt, uint256 votes)
    {
        endsAt = _head.endsAt;
        noticeAt = endsAt == 0 ? 0 : uint40(endsAt - _unbondDelay());
        return (_request.serial, _request.requestedAt, noticeAt, endsAt, _votes());
    }

    // ---- internal

    /// @inheritdoc Consortium
    /// @dev The pause between requests bounds the gas that anybody can make a consortium pay for answers.
    function _tryRequest() internal override returns (bool) {
        uint256 last = _request.requestedAt;
        if (_head.endsAt != 0 || (last != 0 && block.timestamp < last + _PERIOD)) return false;
        _request.requestedAt = uint40(block.timestamp);
        _schedule(block.timestamp + _PERIOD + _unbondDelay());
        return true;
    }

    // ---- private

    function _votes() private view returns (uint256 votes) {
        bytes memory page = _head.page.code;
        for (uint256 offset = 1; offset < page.length; offset += ADDRESS) {
            if (block.timestamp < _voteEnds[_addressAt(page, offset)]) ++votes;
        }
    }

    /// @dev Whether the notice has begun.
    function _isDecided() private view returns (bool) {
        uint256 endsAt = _head.endsAt;
        return endsAt != 0 && block.timestamp + _unbondDelay() >= endsAt;
    }

    function _schedule(uint256 endsAt) private {
        _head.endsAt = uint40(endsAt);
        emit EndScheduled(++_request.serial, uint40(endsAt));
    }
}
