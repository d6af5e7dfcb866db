// The block list: new blocks as they are committed and older ones on demand, each with the validators that voted.
//
// A certificate holds only the first quorum of votes to arrive, so a missing validator was either late or silent. The
// list just says "Not in it". The bar chart over many blocks tells the two cases apart.

import { append, h, link, setText, timeWithUtc } from "../dom.js";
import { getWithRetry } from "../requests.js";
import { bars } from "../plot.js";
import { LiveTable } from "../live-table.js";
import { fetchValidators, splitVoters } from "./validators.js";

const REFRESH_LIMIT = 40;
const OLDER_PAGE_SIZE = 100;
const PLOTTED_BLOCKS = 200;

// Format transaction counts by kind: "3 TASK, 1 ALLOCATION".
export function kindCountsText(kinds) {
  return Object.entries(kinds).map(([name, count]) => `${count} ${name}`).join(", ") || "none";
}

export class BlockList {
  #blocks = new Map();
  #cursor = null; // where the next page of older blocks starts; null if there is none
  #epochs = []; // the validators of each epoch; null where no node could tell them
  #newestHeight = -1;
  #paused = false;
  #loading = false;

  constructor(platform) {
    this.platform = platform;
    this.table = new LiveTable("Blocks, newest first", [
      { text: "Height", class: "num" }, "Committed at", "Proposer", "Transactions",
      { text: "Refused", class: "num" }, "Votes in its certificate", "Not in it", { text: "View", class: "num" },
    ], { class: "blocks" });
    this.pauseButton = h("button", { type: "button", onclick: () => this.#togglePause() }, "Hold the list");
    this.olderButton = h("button", { type: "button", onclick: () => this.#loadOlder() }, "Older blocks");
    this.note = h("p", { class: "muted" }, "A certificate holds the first votes that suffice: who is not in it was late or silent.");
    this.votesPlot = bars({
      title: "Votes in certificates", xLabel: "node", yLabel: "certificates it is in", whole: true, names: [], series: [{ name: "votes", values: [] }], empty: "no certificate yet",
      csv: { name: "votes.csv", headings: ["height", "time_ms", "view", "proposer", "signers", "not_in_it"], rows: () => this.#csvRows() },
    });
    this.element = append(h("div", {}), h("div", { class: "tools" }, this.pauseButton, this.olderButton), this.note, this.table.element, this.votesPlot.element);
  }

  // Fetch the blocks committed since the last refresh.
  async refresh(signal) {
    const { items, cursor } = await this.platform.get(`/v1/blocks?limit=${REFRESH_LIMIT}`, { signal });
    const newest = items[0]?.height ?? 0;
    if (newest < this.#newestHeight - REFRESH_LIMIT) { // a different ledger now runs at this URL
      this.#blocks.clear();
      this.#epochs = [];
    }
    // Start over if blocks were missed since the last refresh.
    if (this.#blocks.size && items.length && items.at(-1).height > Math.max(...this.#blocks.keys()) + 1) this.#blocks.clear();
    if (!this.#blocks.size) this.#cursor = cursor;
    for (const block of items) this.#blocks.set(block.height, block);
    await this.#fetchEpochs(signal);
    this.#newestHeight = newest;
    if (!this.#paused) this.#paint();
  }

  // Fetch the epochs that are not known yet. Each epoch has its own validators.
  async #fetchEpochs(signal) {
    const info = await this.platform.get("/v1/info", { signal });
    for (let epoch = 0; epoch <= info.epoch; epoch += 1) this.#epochs[epoch] ??= await fetchValidators(this.platform, epoch, signal);
  }

  async #loadOlder() {
    if (this.#loading) return;
    this.#loading = true; // a flag, because disabling the button would take its focus away
    try {
      const { items, cursor } = await getWithRetry(this.platform, `/v1/blocks?limit=${OLDER_PAGE_SIZE}${this.#cursor ? `&cursor=${this.#cursor}` : ""}`);
      for (const block of items) this.#blocks.set(block.height, block);
      this.#cursor = cursor;
      this.#paint();
    } finally {
      this.#loading = false;
      this.olderButton.disabled = this.#cursor === null;
      setText(this.olderButton, this.#cursor === null ? "No older blocks here" : "Older blocks");
    }
  }

  #togglePause() {
    this.#paused = !this.#paused;
    setText(this.pauseButton, this.#paused ? "Let the list go on" : "Hold the list");
    if (!this.#paused) this.#paint();
  }

  #newestFirst() {
    return [...this.#blocks.values()].sort((a, b) => b.height - a.height);
  }

  // Return {proposer, voted, absent} as server numbers, or null if the validators of the block's epoch are not known.
  #participants(block) {
    const epoch = this.#epochs.findLastIndex((validators) => validators && validators.firstHeight <= block.height);
    if (epoch < 0 || this.#epochs[epoch + 1] === null) return null; // an unknown next epoch may have begun before this block
    const validators = this.#epochs[epoch];
    return { proposer: validators.servers[block.proposer], ...splitVoters(block, validators) };
  }

  #csvRows() {
    return this.#newestFirst().reverse().map((block) => {
      const { proposer, voted = [], absent = [] } = this.#participants(block) ?? {};
      return [block.height, block.time_ms, block.view, proposer, voted.join(" "), voted.length ? absent.join(" ") : ""];
    });
  }

  #paint() {
    const entries = this.#newestFirst().map((block) => ({ block, participants: this.#participants(block) }));
    this.table.show(entries.map(({ block, participants }) => ({
      key: block.height, version: JSON.stringify([block.hash, block.certified, block.signers, participants]),
      cells: () => blockCells(block, participants), attrs: { "data-height": block.height },
    })));
    const plotted = entries.map(({ participants }) => participants).filter((participants) => participants?.voted.length).slice(0, PLOTTED_BLOCKS);
    const servers = [...new Set(plotted.flatMap(({ voted, absent }) => [...voted, ...absent]))].sort((a, b) => a - b);
    this.votesPlot.update({
      title: `Votes in the newest ${plotted.length} certificates`, names: servers.map((server) => `node ${server}`),
      series: [{ name: "votes", values: servers.map((server) => plotted.filter(({ voted }) => voted.includes(server)).length) }],
    });
  }
}

function blockCells(block, participants) {
  const proposer = participants?.proposer;
  return [
    link(`#/block/${block.height}`, String(block.height)), timeWithUtc(block.time_ms), proposer === undefined ? "unknown" : `node ${proposer}`,
    kindCountsText(block.kinds), block.refused, ...voteCells(block, participants), block.view ?? "",
  ];
}

// Return the cells "Votes in its certificate" and "Not in it".
function voteCells({ signers, certified }, participants) {
  if (!signers.length) return [certified ? "covered by a later block's" : "not certified yet", ""];
  if (!participants) return [`${signers.length} votes`, "unknown"];
  return [participants.voted.join(", "), participants.absent.join(", ") || "nobody"];
}
