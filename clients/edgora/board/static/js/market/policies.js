// The policies side by side, over all rounds in the cache. Plans for one round differ by too little to tell apart in a
// plot of their values, so this shows what each gains or loses against greedy on the same tasks, summed.

import { h, money } from "../dom.js";
import { LiveTable } from "../live-table.js";
import { lines } from "../plot.js";
import { formatGainOverGreedy, weiToGwei } from "./amounts.js";

const MAX_LINES = 5; // the plot has no more line styles
// The ledger has checked the value of these plans too. Without them a weak policy would be judged by its best rounds.
const VALID_BUT_REFUSED = new Set(["BELOW_FLOOR", "DUPLICATE_PLAN"]);

// Return one record for each policy, the best first. `gains` holds [round, gain so far in wei].
export function comparePolicies(rounds) {
  const records = new Map();
  for (const round of rounds) {
    const best = new Map();
    for (const { policy, accepted, reason, value } of round.proposals) {
      if ((accepted || VALID_BUT_REFUSED.has(reason.code)) && BigInt(value) >= (best.get(policy) ?? 0n)) best.set(policy, BigInt(value));
    }
    for (const [policy, value] of best) {
      if (!records.has(policy)) records.set(policy, { policy, won: 0, better: 0, worse: 0, value: 0n, greedy: 0n, gains: [] });
      const record = records.get(policy);
      const greedy = BigInt(round.greedy_value);
      record.won += round.winner_validator !== null && round.winner === policy;
      record.better += value > greedy;
      record.worse += value < greedy;
      record.value += value;
      record.greedy += greedy;
      record.gains.push([round, record.value - record.greedy]);
    }
  }
  return [...records.values()].sort((a, b) => Number(b.value * a.greedy - a.value * b.greedy));
}

export class PolicyComparison {
  constructor(rounds) {
    this.rounds = rounds;
    const empty = "no policy has proposed a plan yet";
    this.plot = lines({ title: "Gain over greedy, summed", xLabel: "time of the close", yLabel: "utility, gwei", unit: "gwei", time: true, step: true, series: [], empty });
    const numbers = ["Rounds", "Won", "Above greedy", "Below greedy", "Utility", "Against greedy"].map((text) => ({ text, class: "num" }));
    this.table = new LiveTable("Each policy against greedy, in the rounds in which it proposed", ["Policy", ...numbers], { empty, class: "policies" });
    this.element = h("section", { "aria-labelledby": "policies-title" }, h("h2", { id: "policies-title" }, "Policies"),
      h("div", { class: "plots" }, this.plot.element, this.table.element));
  }

  paint() {
    const records = comparePolicies(this.rounds.closed);
    const drawn = records.slice(0, MAX_LINES).sort((a, b) => (a.policy < b.policy ? -1 : 1)); // a line keeps its colour when ranks change
    this.plot.update({
      series: drawn.map(({ policy, gains }) => ({ name: policy, points: gains.map(([round, gain]) => [round.closed_ms, weiToGwei(gain)]) })),
      csv: { name: "gains.csv", headings: ["policy", "round", "closed_ms", "gain_so_far_wei"],
        rows: () => records.flatMap(({ policy, gains }) => gains.map(([round, gain]) => [policy, round.round, round.closed_ms, gain])) },
    });
    this.table.show(records.map(({ policy, gains, won, better, worse, value, greedy }) => ({
      key: policy, version: `${gains.length} ${value}`, cells: () => [policy, gains.length, won, better, worse, money(value), formatGainOverGreedy(value, greedy)],
    })));
  }
}
