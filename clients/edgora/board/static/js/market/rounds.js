// The market view's allocation rounds: a cache of recent rounds, and the plots and tables that show them.
// In a round, each node's allocator proposes plans, each made by a policy (an algorithm). A plan's value is its utility.
// `bound` is an upper bound on any plan's value. The ledger's own greedy plan wins unless a proposal beats it.

import { h, link, money, timeWithUtc, withAmounts } from "../dom.js";
import { nodeLink } from "../links.js";
import { getFromAllNodes } from "../requests.js";
import { lines } from "../plot.js";
import { LiveTable } from "../live-table.js";
import { formatGainOverGreedy, formatPercent, weiToGwei } from "./amounts.js";

const CACHE_SIZE = 300;
const REFRESH_LIMIT = 20;
const MAX_ROWS = 50;
const MAX_POLICIES = 4;

// The cache that the plots and tables share: rounds by number, and the allocators that made no proposal in them.
export class RoundCache {
  #rounds = new Map();
  skipped = new Map(); // "round node policy" -> {round, node, policy, reason}

  constructor(platform) {
    this.platform = platform;
  }

  async refresh(signal) {
    const firstLoad = this.#rounds.size === 0;
    const items = firstLoad
      ? await this.platform.list("/v1/allocations", { maxItems: CACHE_SIZE, signal })
      : (await this.platform.get(`/v1/allocations?limit=${REFRESH_LIMIT}`, { signal })).items;
    // Rounds were missed since the last refresh: fill the gap.
    if (!firstLoad && items.length && items.at(-1).round > Math.max(...this.#rounds.keys()) + 1) {
      items.push(...await this.platform.list("/v1/allocations", { maxItems: CACHE_SIZE, stopAt: ({ round }) => this.#rounds.has(round), signal }));
    }
    for (const round of items) this.#rounds.set(round.round, round);
    const stale = [...this.#rounds.keys()].sort((a, b) => b - a).slice(CACHE_SIZE);
    for (const number of stale) this.#rounds.delete(number);
  }

  // Fetch the allocators that made no proposal. A node reports only its own, so every node is queried.
  async fetchSkipped(signal) {
    for (const { index, value } of await getFromAllNodes(this.platform, `/v1/allocations?limit=${REFRESH_LIMIT}`, signal)) {
      for (const { round, skipped } of value.items) {
        for (const { policy, reason } of skipped) this.skipped.set(`${round} ${index} ${policy}`, { round, node: index, policy, reason });
      }
    }
    for (const key of [...this.skipped.keys()].slice(0, -CACHE_SIZE)) this.skipped.delete(key);
  }

  // The closed rounds, oldest first.
  get closed() {
    return [...this.#rounds.values()].filter(({ closed_ms }) => closed_ms !== null).sort((a, b) => a.round - b.round);
  }

  get newestFirst() {
    return [...this.#rounds.values()].sort((a, b) => b.round - a.round);
  }
}

const acceptedProposals = ({ proposals }) => proposals.filter((proposal) => proposal.accepted);

// Return the MAX_POLICIES policies with the most accepted proposals. The plot has no distinct line styles for more.
function topPolicies(rounds) {
  const counts = new Map();
  for (const round of rounds) for (const { policy } of acceptedProposals(round)) counts.set(policy, (counts.get(policy) ?? 0) + 1);
  return [...counts].sort((a, b) => b[1] - a[1] || (a[0] < b[0] ? -1 : 1)).slice(0, MAX_POLICIES).map(([policy]) => policy);
}

// Return the value in wei of a policy's best accepted proposal in a round, or null if it had none.
function bestValue(round, policy) {
  return acceptedProposals(round).filter((proposal) => proposal.policy === policy)
    .reduce((max, { value }) => (max === null || BigInt(value) > BigInt(max) ? value : max), null);
}

export class UtilityPlots {
  constructor(rounds) {
    this.rounds = rounds;
    this.utility = lines({
      title: "Utility of each round", xLabel: "time of the close", yLabel: "utility, gwei", unit: "gwei", time: true, series: [], empty: "No round has closed yet. Send a task under Try it.",
      csv: { name: "utility.csv", headings: ["round"], rows: () => [] },
    });
    this.share = lines({
      title: "Share of the proven bound", xLabel: "time of the close", yLabel: "share of the bound, %",
      unit: "%", time: true, zero: false, series: [], empty: "No plan has proved a bound. The solvers exact and priced do: set the scenario's policy to one of them.",
      csv: { name: "bound.csv", headings: ["round", "closed_ms", "winner", "value_wei", "greedy_wei", "bound_wei"],
        rows: () => this.#roundsWithBound().map((r) => [r.round, r.closed_ms, r.winner, r.value, r.greedy_value, r.bound]) },
    });
    this.elements = [this.utility.element, this.share.element];
  }

  paint() {
    const rounds = this.rounds.closed;
    const policies = topPolicies(rounds);
    const valuePoints = (pick) => rounds.flatMap((round) => {
      const value = pick(round);
      return value === null || value === undefined ? [] : [[round.closed_ms, weiToGwei(value)]];
    });
    this.utility.update({
      series: [
        { name: "proven bound", style: 0, points: valuePoints(({ bound }) => bound) },
        { name: "greedy (built in)", style: 1, points: valuePoints(({ greedy_value }) => greedy_value) },
        ...policies.map((policy, index) => ({ name: policy, style: 2 + index, points: valuePoints((round) => bestValue(round, policy)) })),
      ].filter(({ points }) => points.length),
      csv: {
        name: "utility.csv", headings: ["round", "closed_ms", "winner", "value_wei", "greedy_wei", "bound_wei", ...policies.map((policy) => `${policy}_wei`)],
        rows: () => rounds.map((r) => [r.round, r.closed_ms, r.winner, r.value, r.greedy_value, r.bound, ...policies.map((policy) => bestValue(r, policy))]),
      },
    });
    const bounded = this.#roundsWithBound();
    const sharePoints = (pick) => bounded.map((round) => [round.closed_ms, (100 * weiToGwei(pick(round))) / weiToGwei(round.bound)]);
    this.share.update({ series: bounded.length ? [{ name: "winner", style: 2, points: sharePoints(({ value }) => value) }, { name: "greedy (built in)", style: 1, points: sharePoints(({ greedy_value }) => greedy_value) }] : [] });
  }

  #roundsWithBound() {
    return this.rounds.closed.filter(({ bound }) => bound !== null && bound !== "0");
  }
}

// A table with one row per round, which also says why the winner won.
export class RoundTable {
  constructor(rounds) {
    this.rounds = rounds;
    this.table = new LiveTable(`The newest ${MAX_ROWS} rounds`, [
      { text: "Round", class: "num" }, "Closed", { text: "Tasks", class: "num" }, "Winner", { text: "Value", class: "num" },
      { text: "Against greedy", class: "num" }, { text: "Of the proven bound", class: "num" }, "Proposals", "Why it won",
    ], { empty: "no round yet: one opens when an open task has a server that could take it", class: "rounds" });
    this.element = this.table.element;
  }

  paint() {
    this.table.show(this.rounds.newestFirst.slice(0, MAX_ROWS).map((round) => ({
      key: round.round, version: `${round.closed_ms} ${round.proposals.length}`, attrs: { "data-round": round.round }, cells: () => roundCells(round),
    })));
  }
}

// A node names the policy "*" for a round that none of its policies got to see.
export const policyText = (policy) => (policy === "*" ? "all of its policies" : policy);

export function winnerText({ winner, winner_validator }) {
  if (winner === null) return "still open";
  return winner_validator === null ? "greedy (built in)" : `${winner}, by node ${winner_validator}`;
}

function proposalSummary({ proposals }) {
  const acceptedCount = proposals.filter((proposal) => proposal.accepted).length;
  return `${acceptedCount} accepted, ${proposals.length - acceptedCount} refused`;
}

function roundCells(round) {
  const open = round.closed_ms === null;
  return [
    link(`#/round/${round.round}`, String(round.round)), open ? "open" : timeWithUtc(round.closed_ms), round.tasks, winnerText(round), open ? "" : money(round.value),
    open ? "" : formatGainOverGreedy(round.value, round.greedy_value),
    open ? "" : round.bound === null ? "no bound" : formatPercent(round.value, round.bound) ?? "bound 0", proposalSummary(round), withAmounts(round.verdict?.sentence ?? ""),
  ];
}

// A table of refused proposals and of allocators that made no proposal, each with the reason.
export class RefusedTable {
  constructor(rounds) {
    this.rounds = rounds;
    this.table = new LiveTable(`Refused proposals and allocators that made none (the newest ${MAX_ROWS})`, [
      { text: "Round", class: "num" }, "Node", "Policy", "What", "Why",
    ], { empty: "No proposal was refused, and no allocator has reported a skipped round.", class: "refused" });
    this.element = this.table.element;
  }

  paint() {
    const refused = this.rounds.newestFirst.flatMap(({ round, proposals }) => proposals.flatMap((proposal, index) => (proposal.accepted ? [] : [{
      key: `${round} refused ${index}`, round, node: proposal.validator, policy: proposal.policy, what: "proposal refused", reason: proposal.reason,
    }])));
    const skipped = [...this.rounds.skipped.entries()].map(([key, entry]) => ({ key, ...entry, what: "made no proposal" }));
    const shown = [...refused, ...skipped].sort((a, b) => b.round - a.round || (a.key < b.key ? -1 : 1)).slice(0, MAX_ROWS);
    this.table.show(shown.map(({ key, round, node, policy, what, reason }) => ({
      key, version: reason.code, attrs: { "data-code": reason.code },
      cells: () => [link(`#/round/${round}`, String(round)), nodeLink(node), policyText(policy), what, h("span", { title: reason.code }, withAmounts(reason.sentence))],
    })));
  }
}
