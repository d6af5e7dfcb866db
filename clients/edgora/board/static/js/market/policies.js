// The policies side by side, over all rounds in the cache. Plans for one round differ by too little to tell apart in a
// plot of their values, so this shows what each gains or loses against greedy on the same tasks, summed.

import { h, link, money, setText, table } from "../dom.js";
import { LiveTable } from "../live-table.js";
import { lines } from "../plot.js";
import { formatGainOverGreedy, formatPercent, weiToGwei } from "./amounts.js";

const MAX_LINES = 5; // the plot has no more line styles
const DONE_STATES = new Set(["DONE", "FINAL", "CERTIFIED", "SETTLED"]);
const MISSED = new Set(["EXPIRED", "LATE", "DONE_LATE", "NOTHING_FILED", "DEADLINE_SHORT"]); // states, and reasons of a refund

// Return a plan's value in wei, or null. The ledger keeps none for a refused plan, but a duplicate names its twin's server.
function valueOf({ accepted, value, reason }, round) {
  if (accepted) return BigInt(value);
  const twin = reason.code === "DUPLICATE_PLAN" && round.proposals.find((other) => other.accepted && other.validator === reason.numbers.at(-1));
  return twin ? BigInt(twin.value) : null;
}

// Return one record for each policy, the best first. `gains` holds [round, gain so far in wei].
export function comparePolicies(rounds) {
  const records = new Map();
  for (const round of rounds) {
    const best = new Map();
    for (const proposal of round.proposals) {
      const value = valueOf(proposal, round);
      if (value !== null && value >= (best.get(proposal.policy) ?? 0n)) best.set(proposal.policy, value);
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

// Return a table of what other policies would miss in the same scenario. The first rival is the one that runs here.
function rivalTable(rivals) {
  const percent = (share) => (100 * share).toFixed(1);
  const verdict = ({ difference, margin }) => (Math.abs(difference) <= margin ? "no clear difference" : difference < 0 ? "misses fewer" : "misses more");
  const rows = rivals.map((rival, index) => [rival.policy, `${percent(rival.missed)} %`,
    ...(index ? [`${rival.difference > 0 ? "+" : ""}${percent(rival.difference)} ± ${percent(rival.margin)} points`, verdict(rival)] : ["", "runs here"])]);
  return table(`This scenario in virtual time: means of ${rivals[0].seeds} seeds, and paired differences with 95 % intervals`,
    ["Policy", { text: "Missed deadlines", class: "num" }, { text: `Against ${rivals[0].policy}`, class: "num" }, "Verdict"], rows, { class: "rivals" });
}

export class PolicyComparison {
  constructor(rounds, rivals = []) {
    this.rounds = rounds;
    const empty = "No policy has had a valid plan yet. To let one decide every round, set the scenario's policy to qlearning, and send tasks.";
    this.plot = lines({ title: "Gain over greedy, summed", xLabel: "time of the close", yLabel: "utility, gwei", unit: "gwei", time: true, step: true, series: [], empty });
    const numbers = ["Rounds", "Chosen", "Better", "Worse", "Utility", "Against greedy"].map((text) => ({ text, class: "num" }));
    this.table = new LiveTable("Each policy against greedy, in the rounds in which its plan was valid", ["Policy", ...numbers], { empty, class: "policies" });
    this.element = h("section", { "aria-labelledby": "policies-title" }, h("h2", { id: "policies-title" }, "Policies"),
      this.outcome = h("p", { id: "outcome" }), rivals.length ? rivalTable(rivals) : null,
      h("div", { class: "plots" }, this.plot.element, this.table.element),
      h("p", { class: "muted" }, "A preferred policy is chosen even where its plan is worse. Greedy here is the ledger's own, which sorts all tasks by their worth. The ",
        link("#/papers", "papers' pages"), " compare each algorithm with its paper's baseline."));
  }

  // A plan that is best for its round may fill the servers for the next ones. That shows only in how tasks end.
  paintOutcome(tasks) {
    const done = tasks.filter(({ state }) => DONE_STATES.has(state)).length;
    const missed = tasks.filter(({ state, reason }) => MISSED.has(state) || (state === "REFUNDED" && MISSED.has(reason?.code))).length;
    setText(this.outcome, done + missed ? `Of ${done + missed} tasks that have ended, ${missed} missed their deadline (${formatPercent(missed, done + missed)}).` : "");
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
