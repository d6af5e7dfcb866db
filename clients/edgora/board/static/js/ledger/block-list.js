// The block list: new blocks as they are committed and older ones on demand, each with the validators that voted.
//
// A certificate holds only the first quorum of votes, so it says nothing about the other validators. Blocks that are
// empty, or only report on the chain, are folded away.

import { append, h, link, setText, timeWithUtc } from "../dom.js";
import { linkList, nodeLink } from "../links.js";
import { getWithRetry } from "../requests.js";
import { LiveTable } from "../live-table.js";
import { fetchValidators, votersOf } from "./validators.js";

const REFRESH_LIMIT = 40;
const MOST_KEPT = 700; // blocks in the place of a reader; the storage of a tab holds a few megabytes
const OLDER_PAGE_SIZE = 100;
const ROUTINE_KINDS = new Set(["NOOP", "CHAIN_FACT"]);
const [FEW_ROWS, MOST_UNASKED_BLOCKS] = [10, 500]; // with fewer rows, older blocks are fetched unasked, up to so many

const isRoutine = ({ kinds }) => Object.keys(kinds).every((kind) => ROUTINE_KINDS.has(kind));

// Format transaction counts by kind: "3 TASK, 1 ALLOCATION".
export function kindCountsText(kinds) {
  return Object.entries(kinds).map(([name, count]) => `${count} ${name}`).join(", ") || "none";
}

export class BlockList {
  #blocks = new Map();
  #cursor = null; // where the next page of older blocks starts; null if there is none
  #epochs = []; // the validators of each epoch; null where no node could tell them
  #paused = false;
  #showsEmpty = false;
  #loading = false;

  constructor(platform, place) {
    this.platform = platform;
    const kept = place.keep("blocks", () => [this.#blocks.size <= MOST_KEPT ? [...this.#blocks] : [], this.#cursor, this.#paused, this.#showsEmpty]);
    if (kept) [this.#blocks, this.#cursor, this.#paused, this.#showsEmpty] = [new Map(kept[0]), ...kept.slice(1)];
    this.table = new LiveTable("Blocks, newest first", [
      { text: "Height", class: "num" }, "Committed at", "Proposed by", "Transactions",
      { text: "Refused", class: "num" }, "Votes in its certificate", { text: "View", class: "num" },
    ], { class: "blocks", empty: "The newest blocks are all empty, or only report on the chain." });
    this.pauseButton = h("button", { type: "button", onclick: () => this.#togglePause() });
    this.olderButton = h("button", { type: "button", onclick: () => this.#loadOlder() }, "Older blocks");
    this.emptyButton = h("button", { type: "button", onclick: () => this.#toggleEmpty() }, "Show folded blocks");
    this.note = h("p", { class: "muted" }, "A certificate holds only as many votes as are needed, so even a healthy node may not be in it. Blocks are folded if they only certify earlier ones, or report what validators saw on Ethereum. A block's page draws its votes, and explains its transactions.");
    this.element = append(h("div", {}), h("div", { class: "tools" }, this.pauseButton, this.olderButton, this.emptyButton), this.note, this.table.element);
    this.#paintButtons();
  }

  // Fetch the blocks committed since the last refresh, unless the list is held.
  async refresh(signal) {
    if (this.#isHeld && this.#epochs.length) return;
    const { items, cursor } = await this.platform.get(`/v1/blocks?limit=${REFRESH_LIMIT}`, { signal });
    if (!this.#isHeld) this.#addNewest(items, cursor);
    await this.#fetchEpochs(signal);
    this.#paint();
    if (this.#paused) return;
    const hasFewRows = this.#newestFirst().filter((block) => !isRoutine(block)).length < FEW_ROWS;
    if (hasFewRows && this.#cursor !== null && this.#blocks.size < MOST_UNASKED_BLOCKS) await this.#loadOlder();
  }

  get #isHeld() {
    return this.#paused && this.#blocks.size > 0;
  }

  #addNewest(items, cursor) {
    const knownHeight = Math.max(0, ...this.#blocks.keys());
    const isOtherLedger = (items[0]?.height ?? 0) < knownHeight - REFRESH_LIMIT
      || items.some(({ height, hash }) => this.#blocks.has(height) && this.#blocks.get(height).hash !== hash);
    if (isOtherLedger) this.#epochs = [];
    // Start over also if blocks were missed since the last refresh.
    if (isOtherLedger || items.at(-1)?.height > knownHeight + 1) this.#blocks.clear();
    if (!this.#blocks.size) this.#cursor = cursor;
    for (const block of items) this.#blocks.set(block.height, block);
  }

  // Fetch the epochs that are not known yet. Each epoch has its own validators.
  async #fetchEpochs(signal) {
    const info = await this.platform.get("/v1/info", { signal });
    for (let epoch = 0; epoch <= info.epoch; epoch += 1) this.#epochs[epoch] ??= await fetchValidators(this.platform, epoch, signal);
  }

  async #loadOlder() {
    if (this.#loading || !this.#blocks.size) return;
    this.#loading = true; // a flag, because disabling the button would take its focus away
    try {
      const { items, cursor } = await getWithRetry(this.platform, `/v1/blocks?limit=${OLDER_PAGE_SIZE}${this.#cursor ? `&cursor=${this.#cursor}` : ""}`);
      for (const block of items) this.#blocks.set(block.height, block);
      this.#cursor = cursor;
      this.#paint();
    } finally {
      this.#loading = false;
    }
  }

  #togglePause() {
    this.#paused = !this.#paused;
    this.#paintButtons();
  }

  #newestFirst() {
    return [...this.#blocks.values()].sort((a, b) => b.height - a.height);
  }

  // Return {proposer, voted} as server numbers, or null if the validators of the block's epoch are not known.
  #participants(block) {
    const epoch = this.#epochs.findLastIndex((validators) => validators && validators.firstHeight <= block.height);
    if (epoch < 0 || this.#epochs[epoch + 1] === null) return null; // an unknown next epoch may have begun before this block
    const validators = this.#epochs[epoch];
    return { proposer: validators.servers[block.proposer], voted: votersOf(block, validators) };
  }

  #toggleEmpty() {
    this.#showsEmpty = !this.#showsEmpty;
    this.#paint();
  }

  #paintButtons() {
    setText(this.pauseButton, this.#paused ? "Let the list go on" : "Hold the list");
    this.olderButton.disabled = this.#blocks.size > 0 && this.#cursor === null;
    setText(this.olderButton, this.olderButton.disabled ? "No older blocks here" : "Older blocks");
    this.emptyButton.setAttribute("aria-pressed", String(this.#showsEmpty));
  }

  #paint() {
    this.#paintButtons();
    if (!this.#blocks.size) return;
    const entries = this.#newestFirst().filter((block) => this.#showsEmpty || !isRoutine(block))
      .map((block) => ({ block, participants: this.#participants(block) }));
    this.table.show(entries.map(({ block, participants }) => ({
      key: block.height, version: JSON.stringify([block.hash, block.certified, block.signers, participants]),
      cells: () => blockCells(block, participants), attrs: { "data-height": block.height },
    })));
    const folded = this.#blocks.size - entries.length;
    this.table.setCaption(`Blocks, newest first${folded ? `; ${folded} ${folded === 1 ? "is" : "are"} folded away` : ""}`);
  }
}

function blockCells(block, participants) {
  const proposer = participants?.proposer;
  return [
    link(`#/block/${block.height}`, String(block.height)), timeWithUtc(block.time_ms), proposer === undefined ? "unknown" : nodeLink(proposer),
    kindCountsText(block.kinds), block.refused, votesCell(block, participants), block.view ?? "",
  ];
}

function votesCell({ signers, certified }, participants) {
  if (!signers.length) return certified ? "covered by a later block's" : "not certified yet";
  return participants ? linkList(participants.voted, nodeLink) : `${signers.length} votes`;
}
