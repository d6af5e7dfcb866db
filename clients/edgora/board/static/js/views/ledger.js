// The ledger view: active and silent validators, blocks with their voters, view changes, checkpoints and evidence. This
// module also mounts the page of a single block.

import { announce, append, h, say } from "../dom.js";
import { Repeat, askEach } from "../each.js";
import { mountBlock } from "../ledger/block.js";
import { BlockList } from "../ledger/blocks.js";
import { CheckpointTable, EvidenceTable, ViewTable } from "../ledger/records.js";
import { Hearing, answerWords, heardWords, nodeWords, quorumWords } from "../ledger/quorum.js";
import { LiveTable } from "../rows.js";

const TICK_MS = 250;
const BLOCKS_POLL_MS = 1_000;
const RECORDS_POLL_MS = 3_000;
const STILL_CONNECTING = "No node has told its state yet.";

export function mount(root, platform, params) {
  return params.route === "block" ? mountBlock(root, platform, params) : mountLedger(root, platform);
}

function mountLedger(root, platform) {
  const hearing = new Hearing();
  const consensus = new Consensus(platform, hearing);
  const blocks = new BlockList(platform);
  const views = new ViewTable();
  const checkpoints = new CheckpointTable();
  const evidence = new EvidenceTable();
  append(root,
    h("div", { class: "view-head" }, h("h1", {}, "Ledger"), h("p", { class: "muted" }, "Who orders, who is silent, and what was ordered. Each figure comes from the nodes' public REST.")),
    consensus.element,
    h("section", { "aria-labelledby": "blocks-title" }, h("h2", { id: "blocks-title" }, "Blocks"), blocks.element),
    h("section", { "aria-labelledby": "views-title" }, h("h2", { id: "views-title" }, "View changes"), views.element),
    h("section", { "aria-labelledby": "checkpoints-title" }, h("h2", { id: "checkpoints-title" }, "Checkpoints"), checkpoints.element),
    h("section", { "aria-labelledby": "evidence-title" }, h("h2", { id: "evidence-title" }, "Evidence of misbehaviour"), evidence.element));
  const unsubscribe = platform.on("status", (statuses) => consensus.take(statuses));
  consensus.take(platform.statuses);
  const paintTimer = setInterval(() => consensus.paint(), TICK_MS);
  const repeats = [
    new Repeat(BLOCKS_POLL_MS, (signal) => blocks.refresh(signal)),
    new Repeat(RECORDS_POLL_MS, async (signal) => {
      const [viewHistories, checkpointList, evidenceLists] = await Promise.all([
        askEach(platform, "/v1/views", signal), platform.get("/v1/checkpoints", { signal }), askEach(platform, "/v1/evidence", signal),
      ]);
      views.show(viewHistories);
      checkpoints.show(checkpointList);
      evidence.show(evidenceLists);
    }),
  ];
  return () => {
    unsubscribe();
    clearInterval(paintTimer);
    for (const repeat of repeats) repeat.stop();
  };
}

// The consensus section: a sentence about the quorum, and a table with one row per node.
class Consensus {
  constructor(platform, hearing) {
    this.platform = platform;
    this.hearing = hearing;
    this.words = h("p", { class: "quorum", id: "quorum" }, STILL_CONNECTING);
    this.table = new LiveTable("Validators, as the page and the other nodes see them", [
      "Node", "Answers this page", "Heard by the others", { text: "Height", class: "num" }, { text: "View", class: "num" }, "Part in the next block", "What it says",
    ], { class: "voters" });
    this.element = h("section", { class: "consensus", "aria-label": "Consensus now" }, this.words, this.table.element);
    this.silent = "";
  }

  take(statuses) {
    this.hearing.take(statuses);
    this.paint();
  }

  paint() {
    const now = Date.now();
    const quorum = this.hearing.quorum(this.platform.statuses, now);
    if (quorum === null) {
      const statuses = [...this.platform.statuses.values()];
      const unreachable = statuses.filter(({ ok }) => ok === false);
      this.words.dataset.kind = unreachable.length ? "bad" : "wait";
      say(this.words, unreachable.length === statuses.length ? "No node answers this page, so nothing can be said of the ledger; trying again each second." : STILL_CONNECTING);
      return;
    }
    this.words.dataset.kind = quorum.newest.alarm || !quorum.enough ? "bad" : quorum.silent.length ? "warn" : "good";
    const text = quorumWords(quorum);
    say(this.words, text);
    const silentKey = quorum.silent.map(({ index }) => index).join();
    if (silentKey !== this.silent) announce(text);
    this.silent = silentKey;
    this.table.show(quorum.nodes.map((node) => {
      const cells = [`node ${node.index}`, answerWords(node), heardWords(node, now), node.height, node.view, roleText(node, quorum), nodeWords(node) ?? "nothing: it cannot be asked"];
      return { key: node.index, sign: cells.join("|"), cells: () => cells, attrs: { "data-heard": node.heard } };
    }));
  }
}

// Describe a node's part in the next block: whether it proposes, and whether it has voted. `newest` is the status of
// the node with the greatest height.
function roleText({ index }, { newest }) {
  const voter = newest.voters.find((candidate) => candidate.index === index);
  const proposes = newest.primary === index ? "proposes; " : "";
  if (newest.waiting === "IDLE") return `${proposes}nothing to vote on`;
  return `${proposes}${voter.voted ? "voted" : "no vote yet"} for height ${newest.next_height}`;
}
