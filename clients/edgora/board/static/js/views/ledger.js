// The ledger view: active and silent validators, blocks with their voters, view changes, checkpoints and evidence. This
// module also mounts the page of a single block.

import { announce, append, h, setText } from "../dom.js";
import { nodeLink } from "../links.js";
import { getFromAllNodes, Poller } from "../requests.js";
import { mountBlock } from "../ledger/block-page.js";
import { BlockList } from "../ledger/block-list.js";
import { CheckpointTable, EvidenceTable, ViewChangeTable } from "../ledger/consensus-tables.js";
import { NewestAgreement } from "../ledger/newest-agreement.js";
import { describeQuorum, heardText, nodeStatusText, QuorumTracker, reachableText, severityOf } from "../ledger/quorum.js";
import { LiveTable } from "../live-table.js";

const TICK_MS = 250;
const BLOCKS_POLL_MS = 1_000;
const RECORDS_POLL_MS = 3_000;
const STILL_CONNECTING = "Asking the nodes whether the ledger runs.";

export function mount(root, platform, params) {
  return params.route === "block" ? mountBlock(root, platform, params) : mountLedger(root, platform, params);
}

function mountLedger(root, platform, { place }) {
  const tracker = new QuorumTracker();
  const agreement = new NewestAgreement(platform);
  const consensus = new ConsensusSection(platform, tracker, agreement.element);
  const blocks = new BlockList(platform, place);
  const views = new ViewChangeTable();
  const checkpoints = new CheckpointTable();
  const evidence = new EvidenceTable();
  append(root,
    h("div", { class: "view-head" }, h("h1", {}, "Ledger"),
      h("p", { class: "muted" }, "The servers keep their own blockchain. Under PBFT, one node proposes each block, and the others confirm it in two rounds of votes. If it fails, a view change replaces it.")),
    consensus.element,
    h("section", { "aria-labelledby": "blocks-title" }, h("h2", { id: "blocks-title" }, "Blocks"), blocks.element),
    h("section", { "aria-labelledby": "views-title" }, h("h2", { id: "views-title" }, "View changes"), views.element),
    h("section", { "aria-labelledby": "checkpoints-title" }, h("h2", { id: "checkpoints-title" }, "Checkpoints"), checkpoints.element),
    h("section", { "aria-labelledby": "evidence-title" }, h("h2", { id: "evidence-title" }, "Evidence of misbehaviour"), evidence.element));
  const unsubscribe = platform.on("status", (statuses) => consensus.update(statuses));
  consensus.update(platform.statuses);
  const paintTimer = setInterval(() => consensus.paint(), TICK_MS);
  const pollers = [
    new Poller(BLOCKS_POLL_MS, (signal) => blocks.refresh(signal)),
    new Poller(RECORDS_POLL_MS, (signal) => agreement.refresh(signal)),
    new Poller(RECORDS_POLL_MS, async (signal) => {
      views.show(await getFromAllNodes(platform, "/v1/views", signal));
      evidence.show(await getFromAllNodes(platform, "/v1/evidence", signal));
      checkpoints.show(await platform.get("/v1/checkpoints", { signal }));
    }),
  ];
  return () => {
    unsubscribe();
    clearInterval(paintTimer);
    for (const poller of pollers) poller.stop();
  };
}

// The consensus section: a sentence about the quorum, a picture of PBFT, and a table with one row per node.
class ConsensusSection {
  constructor(platform, tracker, picture) {
    this.platform = platform;
    this.tracker = tracker;
    this.summary = h("p", { class: "quorum", id: "quorum" }, STILL_CONNECTING);
    this.table = new LiveTable("Validators, as the page and the other nodes see them", [
      "Node", "Answers this page", "Heard by the others", { text: "Height", class: "num" }, { text: "View", class: "num" }, "Part in the next block", "What it says",
    ], { class: "voters" });
    this.element = h("section", { class: "consensus", "aria-label": "Consensus now" }, this.summary, picture, this.table.element);
    this.silentKey = ""; // the silent nodes last announced to screen readers
  }

  update(statuses) {
    this.tracker.update(statuses);
    this.paint();
  }

  paint() {
    const now = Date.now();
    const quorum = this.tracker.quorum(this.platform.statuses, this.platform.judgement, now);
    if (quorum === null || (this.platform.judgement === undefined && quorum.ledger === "UNKNOWN")) {
      const isLost = [...this.platform.statuses.values()].every(({ ok }) => ok === false);
      this.summary.dataset.kind = isLost ? "bad" : "wait";
      setText(this.summary, isLost ? "No node answers this page, so nothing can be said of the ledger; trying again each second." : STILL_CONNECTING);
      return;
    }
    this.summary.dataset.kind = severityOf(quorum);
    const text = describeQuorum(quorum);
    setText(this.summary, text);
    const silentKey = quorum.silent.map(({ index }) => index).join();
    if (silentKey !== this.silentKey) announce(text);
    this.silentKey = silentKey;
    this.table.show(quorum.nodes.map((node) => {
      const cells = [`node ${node.index}`, reachableText(node), heardText(node, now), node.height,
        node.view, roleText(node, quorum), nodeStatusText(node) ?? (node.reachable === null ? "asking" : "nothing: it cannot be asked")];
      return { key: node.index, version: cells.join("|"), cells: () => [nodeLink(node.index), ...cells.slice(1)], attrs: { "data-heard": node.heard } };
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
