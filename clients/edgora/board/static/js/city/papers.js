// The "Papers at work" list: the recent activity of each paper's algorithms, with a link to the view that shows it.
//
// There are two sources. A fleet reports to the nodes what the papers used by its UEs did. The ledger records the
// winners of allocation rounds and work rounds. The winners are fetched at the start, and again after a new win, at
// most once per ASK_MS.

import { clear, h, link } from "../dom.js";

const PAPERS = ["privacy", "tcr", "dpe", "mta", "baas"]; // in the order in which they act on a task
const OWN = new Set(["greedy", "greedy-global", "associated"]); // the platform's own policies
const ROUNDS = 20;
const ASK_MS = 15_000;

export class Papers {
  #rounds = new Map();
  #seen = null; // id of the newest win event at the last fetch
  #asked_ms = -Infinity;
  #shown = "[]";

  constructor(platform) {
    this.platform = platform;
    this.list = h("ul", { "aria-label": "Papers at work" });
    this.element = h("div", { class: "papers", hidden: true }, "Papers at work:", this.list);
  }

  // `told` is the fleet's report on its papers. `read(path)` returns JSON, or null if no node answers.
  async refresh(told, read) {
    const newest = this.platform.history.findLast(isWon)?.id ?? 0;
    if (newest !== this.#seen && performance.now() - this.#asked_ms > ASK_MS) {
      const [market, work] = await Promise.all([read(`/v1/allocations?limit=${ROUNDS}`), read("/v1/work?limit=1")]);
      if (market && work) {
        this.#rounds = ledgerParts(market.items, work.miners);
        this.#seen = newest;
        this.#asked_ms = performance.now();
      }
    }
    const parts = new Map([...this.#rounds].map(([paper, says]) => [paper, { says, hash: "#/market" }]));
    for (const { paper, says, task } of told) {
      const also = parts.get(paper);
      parts.set(paper, { says: also ? `${says}; ${also.says}` : says, hash: task ? `#/task/${task}` : "#/city" });
    }
    this.#show([...parts].sort(([one], [other]) => PAPERS.indexOf(one) - PAPERS.indexOf(other)));
  }

  #show(parts) {
    const sign = JSON.stringify(parts);
    if (sign === this.#shown) return;
    this.#shown = sign;
    this.element.hidden = !parts.length;
    clear(this.list, parts.map(([paper, { says, hash }]) => h("li", { "data-paper": paper }, link(hash, paper), ` ${says}`)));
  }
}

const isWon = ({ type, data }) => type === "WorkWon" || (type === "RoundClosed" && data.winner !== null);

function ledgerParts(rounds, miners) {
  const parts = new Map();
  const closed = rounds.filter((round) => round.closed_ms !== null);
  for (const { winner } of closed) {
    const [prefix, solver] = winner.split(":", 2);
    const paper = solver ? prefix : "mta"; // the names of mta's solvers have no prefix
    if (PAPERS.includes(paper) && !OWN.has(winner)) parts.set(paper, (parts.get(paper) ?? 0) + 1);
  }
  for (const [paper, won] of parts) parts.set(paper, `${won} of ${closed.length} rounds allocated`);
  if (miners.length) {
    const wins = miners.reduce((sum, miner) => sum + Number(miner.wins), 0);
    const also = parts.get("baas");
    parts.set("baas", `${also ? `${also}; ` : ""}${wins} work ${wins === 1 ? "round" : "rounds"} won`);
  }
  return parts;
}
