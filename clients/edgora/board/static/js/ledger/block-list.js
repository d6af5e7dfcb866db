// The block list: new blocks as they are committed and older ones on demand, each with the validators that voted.
//
// A certificate holds only the first quorum of votes to arrive, so a missing validator was either late or silent. The
// list just says "Not in it". The bar chart over many blocks tells the two cases apart.

import { append, h, link, setText, timeWithUtc } from "../dom.js";
import { getWithRetry } from "../requests.js";
import { isRequestFailure } from "../platform.js";
import { bars } from "../plot.js";
import { LiveTable } from "../live-table.js";

const REFRESH_LIMIT = 40;
const OLDER_PAGE_SIZE = 100;
const PLOTTED_BLOCKS = 200;

// Format transaction counts by kind: "3 TASK, 1 ALLOCATION".
export function kindCountsText(kinds) {
  return Object.entries(kinds).map(([name, count]) => `${count} ${name}`).join(", ") || "none";
}

export class BlockList {
  #blocks = new Map();
  #cursor = null;
  #epochs = []; // rest.EpochInfo by epoch number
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
    for (let epoch = 0; epoch <= info.epoch; epoch += 1) {
      try {
        this.#epochs[epoch] ??= await this.platform.get(`/v1/epochs/${epoch}`, { signal });
      } catch (error) {
        if (!isRequestFailure(error)) throw error; // if the request fails, the next refresh tries again
      }
    }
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

  #validatorCount({ height }) {
    return this.#epochs.findLast((epoch) => epoch && epoch.first_height <= height)?.validators.length ?? 0;
  }

  #absentVoters(block) {
    return Array.from({ length: this.#validatorCount(block) }, (_, index) => index).filter((index) => !block.signers.includes(index));
  }

  #csvRows() {
    return this.#newestFirst().reverse().map((block) => [block.height, block.time_ms, block.view,
      block.proposer, block.signers.join(" "), block.signers.length ? this.#absentVoters(block).join(" ") : ""]);
  }

  #paint() {
    const blocks = this.#newestFirst();
    this.table.show(blocks.map((block) => ({
      key: block.height, version: `${block.hash} ${block.certified} ${block.signers} ${this.#validatorCount(block)}`,
      cells: () => this.#cells(block), attrs: { "data-height": block.height },
    })));
    const plotted = blocks.filter(({ signers }) => signers.length).slice(0, PLOTTED_BLOCKS);
    const nodeCount = Math.max(0, ...plotted.map((block) => this.#validatorCount(block)));
    const nodes = Array.from({ length: nodeCount }, (_, index) => index);
    this.votesPlot.update({
      title: `Votes in the newest ${plotted.length} certificates`, names: plotted.length ? nodes.map((index) => `node ${index}`) : [],
      series: [{ name: "votes", values: nodes.map((index) => plotted.filter(({ signers }) => signers.includes(index)).length) }],
    });
  }

  #cells(block) {
    const signed = block.signers.length > 0;
    return [
      link(`#/block/${block.height}`, String(block.height)), timeWithUtc(block.time_ms), block.proposer < 0 ? "unknown" : `node ${block.proposer}`,
      kindCountsText(block.kinds), block.refused, signed ? block.signers.join(", ") : block.certified ? "covered by a later block's" : "not certified yet",
      signed ? this.#absentVoters(block).join(", ") || "nobody" : "", block.view ?? "",
    ];
  }
}
