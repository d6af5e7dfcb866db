// Where the devices were at each instant of the last minutes. Nodes tell only the newest positions, so the page keeps
// what it has seen, and a device moves in a straight line from one report to the next.

const KEPT_MS = 330_000; // a little more than the timeline reaches back
const SETTLED_MS = 10_000; // devices that have not moved for so long are taken to stand

const isSamePlace = (one, other) => one?.[0] === other[0] && one[1] === other[1];

export class Movement {
  #moves = []; // {fromMs, toMs, positions}, oldest first: the devices went to `positions` in that time
  #askedMs = 0;

  // Record a report. `positions` maps each device to its [x, y] in metres.
  record(positions, nowMs) {
    const last = this.#moves.at(-1)?.positions;
    if (!last || [...positions].some(([device, place]) => !isSamePlace(last.get(device), place))) {
      this.#moves.push({ fromMs: this.#askedMs, toMs: nowMs, positions });
    }
    this.#askedMs = nowMs;
    while (this.#moves.length > 2 && this.#moves[1].toMs < nowMs - KEPT_MS) this.#moves.shift();
  }

  isUnderWay(nowMs) {
    return this.#moves.length > 1 && nowMs - this.#moves.at(-1).toMs < SETTLED_MS;
  }

  // Return the positions at time `t`. While nothing moves, that is the same Map in each call.
  at(t) {
    const index = Math.max(0, this.#moves.findLastIndex(({ fromMs }) => fromMs <= t));
    const [before, move] = [this.#moves[index - 1], this.#moves[index]];
    if (!before || t >= move.toMs) return move?.positions ?? null;
    const share = (t - move.fromMs) / (move.toMs - move.fromMs);
    return new Map([...move.positions].map(([device, to]) => {
      const from = before.positions.get(device) ?? to;
      return [device, to.map((end, axis) => from[axis] + share * (end - from[axis]))];
    }));
  }
}
