// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {Market, Quorum} from "./Quorum.sol";

/// @title UEs, servers and validators who use the contract, and a plain model of what they must own (contracts.md 12).
/// @notice forge calls the functions in any order with any numbers. Each makes one call that must succeed, so a call that
/// reverts is a fault (I7), and writes into the model what it must have changed. Invariants compare the two.
contract Actors is Quorum {
    uint256 public constant UES = 3;
    uint256 public constant SERVERS = 6;
    uint256 private constant _UNIT = 1000;
    /// @dev What it buys fits the width of a line.
    uint96 private constant _MOST = 1e14;
    uint256 private constant _STAKE = 1 ether;
    uint256 private constant _EXIT_DELAY = 7_200;

    struct Ue {
        uint256 balance;
        uint256 spent;
        uint256 signed;
        uint256 exitAt;
        uint256 lock;
        uint256 deadline;
        uint256 offers;
    }

    struct Server {
        uint256 stake;
        uint256 earned;
        uint256 desired;
        uint256 actual;
        uint256 tasks;
        uint256 unbondAt;
    }

    struct Section {
        uint256 ue;
        uint256 fuel;
        uint256 price;
        uint256 cap;
        uint256 validUntil;
    }

    Ue[UES] public ues;
    Server[SERVERS] public servers;
    uint256 public burnt;
    uint64 public batches;
    uint256 public endsAt;
    uint256 private _requestedAt;
    uint256[SERVERS] private _fined;
    uint256[SERVERS] private _finedAt;

    /// @dev For what the contract refuses after the end. `refusedAfterTheEnd` tries those.
    modifier beforeTheEnd() {
        VM.assume(!hasEnded());
        _;
    }

    constructor() {
        deploy(_EXIT_DELAY, _STAKE, SERVERS);
        for (uint256 id = 0; id < SERVERS; id++) servers[id].stake = _STAKE;
    }

    // ---- who

    function contract_() external view returns (Market) {
        return market;
    }

    function epochs() external view returns (uint64) {
        return epoch;
    }

    function ueOf(uint256 ue) public pure returns (address) {
        return VM.addr(101 + ue);
    }

    function offerOf(uint256 ue) public view returns (bytes32) {
        return bytes32(ues[ue].offers);
    }

    function hasEnded() private view returns (bool) {
        return endsAt != 0 && block.timestamp >= endsAt;
    }

    // ---- what UEs do

    function pass(uint256 time) external {
        VM.warp(block.timestamp + 1 + time % (2 * _EXIT_DELAY));
    }

    function deposit(uint256 ue, uint96 amount) external beforeTheEnd {
        (ue, amount) = (ue % UES, amount % _MOST + 1);
        VM.deal(address(this), amount);
        market.depositFor{value: amount}(ueOf(ue));
        ues[ue].balance += amount;
    }

    function open(uint256 ue, uint96 amount, uint256 ahead) external beforeTheEnd {
        ue %= UES;
        VM.assume(ues[ue].lock == 0);
        (ues[ue].lock, ues[ue].deadline) = (amount % _MOST + 1, block.timestamp + 1 + ahead % 30 days);
        ues[ue].offers++; // a client uses an offer's id once
        VM.deal(ueOf(ue), ues[ue].lock);
        VM.prank(ueOf(ue));
        market.open{value: ues[ue].lock}(offerOf(ue), uint40(ues[ue].deadline));
    }

    /// @notice I8: after the deadline the money comes back, and nobody else is asked.
    function refund(uint256 ue) external {
        ue %= UES;
        VM.assume(ues[ue].lock != 0 && block.timestamp > ues[ue].deadline);
        uint256 before = ueOf(ue).balance;
        market.refund(ueOf(ue), offerOf(ue));
        require(ueOf(ue).balance == before + ues[ue].lock, "I8: refund");
        (ues[ue].lock, ues[ue].deadline) = (0, 0);
    }

    function requestExit(uint256 ue) external {
        ue %= UES;
        VM.assume(ues[ue].exitAt == 0);
        VM.prank(ueOf(ue));
        market.requestExit();
        ues[ue].exitAt = block.timestamp + _EXIT_DELAY;
    }

    function finishExit(uint256 ue) external {
        ue %= UES;
        VM.assume(ues[ue].exitAt != 0 && block.timestamp >= ues[ue].exitAt);
        uint256 before = ueOf(ue).balance;
        market.finishExit(ueOf(ue));
        require(ueOf(ue).balance == before + ues[ue].balance, "I8: exit");
        (ues[ue].balance, ues[ue].exitAt) = (0, 0);
    }

    // ---- what servers do

    function withdraw(uint256 id) external {
        id %= SERVERS;
        VM.assume(servers[id].earned != 0);
        VM.prank(serverOf(id));
        market.withdraw(uint16(id), address(1));
        servers[id].earned = 0;
    }

    /// @notice Validators stay: the next epoch needs their stakes.
    function unbond(uint256 id) external {
        id = 4 + id % 2;
        VM.assume(servers[id].unbondAt == 0);
        VM.prank(serverOf(id));
        market.unbond(uint16(id));
        servers[id].unbondAt = block.timestamp + 2 * _EXIT_DELAY;
    }

    function withdrawStake(uint256 id) external {
        id = hasEnded() ? id % SERVERS : 4 + id % 2; // I13: after the end, every stake comes out
        Server storage server = servers[id];
        VM.assume(server.stake != 0 && (hasEnded() || (server.unbondAt != 0 && block.timestamp >= server.unbondAt)));
        if (server.unbondAt == 0) server.unbondAt = block.timestamp;
        VM.prank(serverOf(id));
        market.withdrawStake(uint16(id));
        server.stake = 0;
    }

    function slash(uint256 id, uint64 height) external beforeTheEnd {
        id = 4 + id % 2;
        VM.assume(servers[id].stake != 0);
        (bytes32 a, bytes32 b) = (keccak256("a"), keccak256("b"));
        bytes memory first = signature(11 + id, vote(1, epoch, height, a));
        bytes memory second = signature(11 + id, vote(1, epoch, height, b));
        VM.prank(address(2));
        market.slash(1, epoch, 0, height, a, first, b, second);
        burnt += servers[id].stake - servers[id].stake / 10;
        servers[id].stake = 0;
    }

    function advance() external beforeTheEnd {
        handOver();
    }

    // ---- the end

    /// @notice A seller asks, and in one case of four the validators stay silent for 30 days.
    function requestEnd(uint256 seed) external {
        uint256 id = 4 + seed % 2;
        VM.assume(servers[id].stake != 0 && endsAt == 0);
        if (_requestedAt != 0 && block.timestamp < _requestedAt + 30 days) VM.warp(_requestedAt + 30 days);
        VM.prank(serverOf(id));
        market.requestEnd(uint16(id));
        (_requestedAt, endsAt) = (block.timestamp, block.timestamp + 30 days + 2 * _EXIT_DELAY);
        if (seed % 8 < 2) VM.warp(block.timestamp + 30 days);
    }

    function answerEnd() external {
        VM.assume(block.timestamp + 2 * _EXIT_DELAY < endsAt);
        (bytes memory packed, bytes32 digest) = header(0, 0);
        market.answerEnd(packed, 0, 7, votes(digest));
        endsAt = 0;
    }

    /// @notice I13.
    function refusedAfterTheEnd() external {
        VM.assume(hasEnded());
        VM.deal(address(this), 1);
        try market.depositFor{value: 1}(ueOf(0)) {
            revert("I13: deposit");
        } catch {}
        Batch memory batch = certified(batches + 1, hex"000000000000");
        try market.settle(batch.id, 0, batch.payload, batch.certificate) {
            revert("I13: batch");
        } catch {}
    }

    // ---- batches

    /// @notice Two tasks by voucher and one by lock, some of them not payable, and a fine.
    /// Numbers are drawn small, so that caps and balances are just met or just missed.
    function settle(uint256 seed) external beforeTheEnd {
        seed = uint256(keccak256(abi.encode(seed))) >> 8;
        Section[2] memory sections;
        bytes memory packed = abi.encodePacked(uint8(2), uint16(2), uint16(1), uint8(1));
        (uint256 one, uint256 two) = (seed % SERVERS, (seed + 1 + seed / SERVERS % (SERVERS - 1)) % SERVERS);
        packed = abi.encodePacked(packed, uint16(one), uint32(seed), uint32(seed >> 32));
        packed = abi.encodePacked(packed, uint16(two), uint32(1), uint32(2));
        (servers[one].desired, servers[one].actual) =
            (servers[one].desired + uint32(seed), servers[one].actual + uint32(seed >> 32));
        (servers[two].desired, servers[two].actual) = (servers[two].desired + 1, servers[two].actual + 2);
        for (uint256 i = 0; i < 2; i++) {
            sections[i] = drawn(uint256(keccak256(abi.encode(seed, i))));
            packed = bytes.concat(packed, section(sections[i]));
            pay(sections[i], one, two);
        }
        (uint256 payer, uint256 fuel) = (seed >> 8) % UES == 0 ? (0, seed >> 16) : (1, seed >> 24);
        fuel %= ues[payer].lock / _UNIT + 2;
        bytes32 key = keccak256(abi.encode(ueOf(payer), offerOf(payer)));
        packed = abi.encodePacked(packed, key, uint8(0), uint8(1), uint48(fuel), uint32(1));
        payLock(payer, fuel * _UNIT, one, two);
        uint256 fine = seed % (servers[one].stake / 5 + 1);
        packed = abi.encodePacked(packed, uint16(one), uint8(255), uint96(fine));
        burn(one, fine);

        Batch memory batch = certified(++batches, packed);
        market.settle(batch.id, 0, batch.payload, batch.certificate);
    }

    /// @dev I14: recent fines take at most a tenth of what the stake was before them.
    function burn(uint256 id, uint256 fine) private {
        uint256 elapsed = block.timestamp - _finedAt[id];
        uint256 recent = elapsed >= 1 days ? 0 : _fined[id] - _fined[id] * elapsed / 1 days;
        uint256 limit = (servers[id].stake + recent) / 10;
        if (recent + fine > limit) fine = limit > recent ? limit - recent : 0;
        (_fined[id], _finedAt[id]) = (recent + fine, block.timestamp);
        (servers[id].stake, burnt) = (servers[id].stake - fine, burnt + fine);
    }

    /// @dev One line of a UE whose voucher covers it, covers it to the wei, or misses it by little.
    function drawn(uint256 seed) private view returns (Section memory s) {
        s.ue = seed % UES;
        s.fuel = (seed >> 8) % (ues[s.ue].balance / _UNIT + 2);
        s.price = 1 + (seed >> 72) % 2;
        s.cap = ues[s.ue].spent + s.fuel * s.price * _UNIT + (seed >> 80) % 3;
        if (s.cap != 0) s.cap--;
        s.validUntil = block.timestamp + (seed >> 96) % 3;
        if (s.validUntil != 0) s.validUntil--;
    }

    function section(Section memory s) private view returns (bytes memory) {
        bytes memory line = abi.encodePacked(uint8(0), uint8(1), uint48(s.fuel), uint32(s.price));
        return abi.encodePacked(voucher(101 + s.ue, uint96(s.cap), uint40(s.validUntil)), uint8(1), line);
    }

    function pay(Section memory s, uint256 receiver, uint256 executor) private {
        Ue storage ue = ues[s.ue];
        if (s.cap > ue.signed) ue.signed = s.cap;
        uint256 amount = s.fuel * s.price * _UNIT;
        if (ue.spent + amount > s.cap || amount > ue.balance || block.timestamp > s.validUntil) return;
        (ue.balance, ue.spent) = (ue.balance - amount, ue.spent + amount);
        earn(amount, receiver, executor);
    }

    function payLock(uint256 payer, uint256 amount, uint256 receiver, uint256 executor) private {
        Ue storage ue = ues[payer];
        if (block.timestamp > ue.deadline || amount > ue.lock) return;
        (ue.lock, ue.deadline) = (ue.lock - amount, 0);
        earn(amount, receiver, executor);
    }

    function earn(uint256 amount, uint256 receiver, uint256 executor) private {
        servers[receiver].earned += amount / 10;
        servers[executor].earned += amount - amount / 10;
        servers[executor].tasks++;
    }
}
