// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {Actors} from "./Actors.sol";
import {Market} from "./Quorum.sol";

/// @title What holds after any calls in any order (contracts.md 12).
contract Invariants {
    Actors private _actors;
    Market private _market;

    function setUp() external {
        _actors = actors();
        _market = _actors.contract_();
    }

    function actors() internal virtual returns (Actors) {
        return new Actors();
    }

    /// @dev forge finds this function by its name.
    function targetContracts() external view returns (address[] memory targets) {
        targets = new address[](1);
        targets[0] = address(_actors);
    }

    /// @dev One for all, since each is a campaign of its own.
    function invariant_contractIsAsTheModel() external view {
        money();
        accounts();
        servers();
        order();
    }

    /// @notice I1, I3: the contract holds what its users own, to the wei.
    function money() private view {
        uint256 owned = _actors.burnt();
        for (uint256 i = 0; i < _actors.UES(); i++) {
            (uint256 balance,,,, uint256 lock,,) = _actors.ues(i);
            owned += balance + lock;
        }
        for (uint256 id = 0; id < _actors.SERVERS(); id++) {
            (uint256 stake, uint256 earned,,,,) = _actors.servers(id);
            owned += stake + earned;
        }
        require(address(_market).balance == owned, "I1");
    }

    /// @notice I2, I4: accounts and locks; nobody has spent more than the largest sum that it signed.
    function accounts() private view {
        for (uint256 i = 0; i < _actors.UES(); i++) {
            (uint256 balance, uint256 spent, uint256 signed, uint256 exitAt, uint256 lock, uint256 deadline,) =
                _actors.ues(i);
            (uint96 balance_, uint96 spent_, uint40 exitAt_,) = _market.account(_actors.ueOf(i));
            require(balance == balance_ && spent == spent_ && exitAt == exitAt_, "I2: account");
            require(spent_ <= signed, "I4");
            bytes32 key = _market.lockKey(_actors.ueOf(i), _actors.offerOf(i));
            (uint96 lock_, uint40 deadline_) = _market.lockOf(key);
            require(lock == lock_ && (lock == 0 || deadline == deadline_), "I2: lock");
        }
    }

    /// @notice I2, I11, I12: earnings, reputation and stakes.
    function servers() private view {
        for (uint16 id = 0; id < _actors.SERVERS(); id++) {
            (uint256 stake, uint256 earned, uint256 desired, uint256 actual, uint256 tasks, uint256 unbondAt) =
                _actors.servers(id);
            (uint96 earned_, uint56 desired_, uint56 actual_, uint40 tasks_) = _market.earned(id);
            require(earned == earned_ && desired == desired_ && actual == actual_ && tasks == tasks_, "I2: earned");
            (, uint96 stake_,, uint40 unbondAt_,) = _market.server(id);
            require(stake == stake_ && unbondAt == unbondAt_, "I12");
        }
    }

    /// @notice I5, I13: batches and epochs rise by one, and the end comes when it must.
    function order() private view {
        (, uint32 epoch, uint64 batch) = _market.head();
        require(epoch == _actors.epochs() && batch == _actors.batches(), "I5");
        (,,, uint40 endsAt,) = _market.ending();
        require(endsAt == _actors.endsAt(), "I13");
    }
}
