// The "Papers at work" list: the recent activity of each paper's algorithms, with a link to the view that shows it.
//
// There are two sources. A fleet of simulated UEs tells the nodes what each paper did for it. The ledger records the
// winners of allocation rounds and of work rounds (proof of work, from baas). They are fetched at the start, and again
// after a new win, at most once per REFRESH_MS.

import { h, link, setChildren } from "../dom.js";

const PAPERS = ["privacy", "tcr", "dpe", "mta", "baas"]; // in the order in which they act on a task
const BUILT_IN_POLICIES = new Set(["greedy", "greedy-global", "associated"]); // the platform's own policies
const RECENT_ROUNDS = 20;
const REFRESH_MS = 15_000;

export class PaperActivity {
  #ledgerActivity = new Map();
  #lastWinId = null; // id of the newest win event at the last fetch
  #fetchedMs = -Infinity;
  #shownKey = "[]";

  constructor(platform) {
    this.platform = platform;
    this.list = h("ul", { "aria-label": "Papers at work" });
    this.element = h("div", { class: "papers", hidden: true }, "Papers at work:", this.list);
  }

  // `fleetReport` is [{paper, says, task}], where `says` is a sentence on what the paper did for the fleet.
  // `tryGet(path)` returns JSON, or null if no node answers.
  async refresh(fleetReport, tryGet) {
    const newestWinId = this.platform.history.findLast(isWin)?.id ?? 0;
    if (newestWinId !== this.#lastWinId && performance.now() - this.#fetchedMs > REFRESH_MS) {
      const [market, work] = await Promise.all([tryGet(`/v1/allocations?limit=${RECENT_ROUNDS}`), tryGet("/v1/work?limit=1")]);
      if (market && work) {
        this.#ledgerActivity = ledgerActivity(market.items, work.miners);
        this.#lastWinId = newestWinId;
        this.#fetchedMs = performance.now();
      }
    }
    const activity = new Map([...this.#ledgerActivity].map(([paper, says]) => [paper, { says, hash: "#/market" }]));
    for (const { paper, says, task } of fleetReport) {
      const existing = activity.get(paper);
      activity.set(paper, { says: existing ? `${says}; ${existing.says}` : says, hash: task ? `#/task/${task}` : "#/city" });
    }
    this.#show([...activity].sort(([a], [b]) => PAPERS.indexOf(a) - PAPERS.indexOf(b)));
  }

  #show(activity) {
    const key = JSON.stringify(activity);
    if (key === this.#shownKey) return;
    this.#shownKey = key;
    this.element.hidden = !activity.length;
    setChildren(this.list, activity.map(([paper, { says, hash }]) => h("li", { "data-paper": paper }, link(hash, paper), ` ${says}`)));
  }
}

const isWin = ({ type, data }) => type === "WorkWon" || (type === "RoundClosed" && data.winner !== null);

// Return a map from each paper to a sentence on the rounds that it won.
function ledgerActivity(rounds, miners) {
  const winCounts = new Map();
  const closed = rounds.filter((round) => round.closed_ms !== null);
  for (const { winner } of closed) {
    const [prefix, solver] = winner.split(":", 2); // a policy's name: "paper:solver"
    const paper = solver ? prefix : "mta"; // the names of mta's solvers have no prefix
    if (PAPERS.includes(paper) && !BUILT_IN_POLICIES.has(winner)) winCounts.set(paper, (winCounts.get(paper) ?? 0) + 1);
  }
  const activity = new Map([...winCounts].map(([paper, count]) => [paper, `${count} of ${closed.length} rounds allocated`]));
  if (miners.length) {
    const wins = miners.reduce((sum, miner) => sum + Number(miner.wins), 0);
    const existing = activity.get("baas");
    activity.set("baas", `${existing ? `${existing}; ` : ""}${wins} work ${wins === 1 ? "round" : "rounds"} won`);
  }
  return activity;
}
