// The connection and consensus status that every view shows.
//
// An indicator in the page header always shows the current node, which the page reads from, and the connection's state.
// A banner below the header appears only when something is wrong or has just recovered.

import { announce, formatClockSeconds, h, setText } from "../dom.js";
import { describeQuorum, QuorumTracker } from "../ledger/quorum.js";

const RECOVERY_NOTICE_MS = 8_000; // how long the "is back" notice stays
const VIEWS_WITH_CONSENSUS = new Set(["ledger"]); // views that show the state of consensus themselves
const MIN_REPORTED_WAIT_MS = 3_000; // a shorter view change or catch-up is normal and is not reported

// Return a sentence on what is wrong with consensus, or null if nothing is. `quorum` comes from a QuorumTracker, and
// `status` is the current node's status.
function consensusTrouble(quorum, status, now) {
  if (quorum && (!quorum.hasQuorum || quorum.newest.alarm || quorum.observers.length)) return describeQuorum(quorum);
  const isWaiting = status !== null && (status.waiting === "VIEW_CHANGE" || status.waiting === "SYNCING");
  if (!isWaiting || status.waiting_since_ms < MIN_REPORTED_WAIT_MS) return null; // waiting_since_ms is a duration
  return `consensus waits since ${formatClockSeconds(now - status.waiting_since_ms)}: ${status.sentence.replace(/; since \d+ ms$/, "")}`;
}

// Return a line for each part that some node finds broken, such as the chain, in the words of the first such node.
function brokenParts(statuses) {
  const parts = new Map();
  for (const [index, { status }] of statuses) {
    for (const [part, sentence] of Object.entries(status?.broken ?? {})) {
      if (!parts.has(part)) parts.set(part, { sentence, nodes: [] });
      parts.get(part).nodes.push(index);
    }
  }
  return [...parts.values()].map(({ sentence, nodes }) => `${nodes.length > 1 ? "nodes" : "node"} ${nodes.join(", ")}: ${sentence}`);
}

export function mountBanner(platform, indicator, banner) {
  let hideTimer = 0;
  let trouble = null;
  let broken = [];
  const tracker = new QuorumTracker();

  const paint = () => {
    const { kind, sentence } = platform.notice; // kind: connecting, connected, lost, switched (to another node) or back
    indicator.dataset.kind = kind;
    setText(indicator, kind === "lost" ? "no node answers" : kind === "connecting" ? "connecting" : `node ${platform.node.index}`);
    indicator.title = sentence;
    const lines = [];
    if (kind === "lost" || kind === "switched") lines.push(sentence);
    if (kind === "back" && hideTimer) lines.push(sentence);
    if (trouble && !VIEWS_WITH_CONSENSUS.has(document.getElementById("view").dataset.view)) lines.push(trouble);
    lines.push(...broken);
    banner.hidden = lines.length === 0;
    banner.dataset.kind = trouble || broken.length || kind === "lost" ? "bad" : kind === "switched" ? "warn" : "good";
    if (lines.join("\n") !== banner.dataset.lines) {
      banner.dataset.lines = lines.join("\n");
      banner.replaceChildren(...lines.map((line) => h("p", {}, line)));
    }
  };

  platform.on("node", (notice) => {
    clearTimeout(hideTimer);
    hideTimer = 0;
    if (notice.kind === "back") hideTimer = setTimeout(() => { hideTimer = 0; paint(); }, RECOVERY_NOTICE_MS);
    if (notice.kind === "connected") announce(notice.sentence);
    paint();
  });
  platform.on("status", (statuses) => {
    tracker.update(statuses);
    broken = brokenParts(statuses);
    trouble = consensusTrouble(tracker.quorum(statuses), statuses.get(platform.node.index).status, platform.now());
    paint();
  });
  paint();
}
