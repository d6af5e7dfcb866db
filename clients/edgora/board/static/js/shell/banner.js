// The connection and consensus status that every view shows.
//
// An indicator in the page header always shows the current node, which the page reads from, and the connection's state.
// A banner below the header appears only when something is wrong or has just recovered. A line of it is red only while
// tasks or payments fail. Slow nodes are only marked in the indicator. What merely leaves rounds to another plan is a
// note on the pages about rounds.

import { announce, formatClockSeconds, h, setText } from "../dom.js";
import { describeQuorum, QuorumTracker, severityOf } from "../ledger/quorum.js";

const RECOVERY_NOTICE_MS = 8_000; // how long the "is back" notice stays
const REPAINT_MS = 1_000; // while every node is slow, no status arrives that could tell so
const VIEWS_WITH_CONSENSUS = new Set(["ledger"]); // views that show the state of consensus themselves
const MIN_REPORTED_WAIT_MS = 3_000; // a shorter view change or catch-up is normal and is not reported
const FAILED_VIEW_CHANGE_MS = 10_000; // so long without a primary, no task has been ordered
const KINDS = ["bad", "warn", "good"]; // in the order of the lines, because a phone shows only the first few
const NOTED_PARTS = new Set(["bus", "allocator", "policy"]); // as in `edgora status`

// Return {text, kind} for what is wrong with consensus, or null if nothing is. `quorum` comes from a QuorumTracker, and
// `status` is the current node's status.
function consensusTrouble(quorum, status, now) {
  if (quorum && (quorum.ledger !== "RUNS" || quorum.observers.length || quorum.halted.length)) return { text: describeQuorum(quorum), kind: severityOf(quorum) };
  const isWaiting = status !== null && (status.waiting === "VIEW_CHANGE" || status.waiting === "SYNCING");
  if (!isWaiting || status.waiting_since_ms < MIN_REPORTED_WAIT_MS) return null; // waiting_since_ms is a duration
  return { text: `consensus waits since ${formatClockSeconds(now - status.waiting_since_ms)}: ${status.sentence.replace(/; since \d+ ms$/, "")}`,
    kind: status.waiting === "VIEW_CHANGE" && status.waiting_since_ms >= FAILED_VIEW_CHANGE_MS ? "bad" : "warn" };
}

// Return {part, text, nodes} for each part that some node finds broken, such as the chain. The text is the first such
// node's cause without its details, which like the cure are for operators, who have `edgora status`.
function brokenParts(statuses) {
  const parts = new Map();
  for (const [index, { status }] of statuses) {
    for (const part of Object.keys(status?.broken ?? {})) {
      const { cause } = status.troubles[part];
      if (!parts.has(part)) parts.set(part, { part, clause: cause.replace(/ \([^()]*\)/g, "").split(": ")[0], nodes: [] });
      parts.get(part).nodes.push(index);
    }
  }
  return [...parts.values()].map(({ part, clause, nodes }) => ({ part, nodes, text: `${nodes.length > 1 ? "nodes" : "node"} ${nodes.join(", ")}: ${clause}` }));
}

// Return an element that tells when other plans decide in a policy's place, and a `stop` for it.
export function policyNote(platform) {
  const element = h("div", { class: "note", id: "policy-note", hidden: true });
  const paint = (statuses) => {
    const lines = brokenParts(statuses).filter(({ part }) => NOTED_PARTS.has(part)).map(({ text }) => `Note from ${text}.`);
    element.hidden = lines.length === 0;
    if (lines.join("") !== element.textContent) element.replaceChildren(...lines.map((line) => h("p", {}, line)));
  };
  paint(platform.statuses);
  return { element, stop: platform.on("status", paint) };
}

export function mountBanner(platform, indicator, banner) {
  let hideTimer = 0;
  let trouble = null;
  let broken = [];
  let spare = 0;
  let shownKey = "";
  const tracker = new QuorumTracker();

  const paint = () => {
    const { kind, sentence } = platform.notice; // kind: connecting, connected, lost, switched (to another node) or back
    indicator.dataset.kind = kind;
    indicator.dataset.slow = kind !== "lost" && platform.isSlow;
    setText(indicator, kind === "lost" ? "no node answers" : kind === "connecting" ? "connecting" : `node ${platform.node.index}`);
    indicator.title = sentence;
    // The others do without a few nodes that miss the chain, so what that would mean is cut off.
    const lines = broken.map(({ part, nodes, text }) => (part !== "chain" || nodes.length > spare ? { text, kind: "bad" } : { text: text.split(", so ")[0], kind: "warn" }));
    if (trouble && !VIEWS_WITH_CONSENSUS.has(document.getElementById("view").dataset.view)) lines.unshift(trouble);
    const noticeKind = { lost: "bad", switched: "warn", back: hideTimer && "good" }[kind];
    if (noticeKind) lines.unshift({ text: sentence, kind: noticeKind });
    lines.sort((a, b) => KINDS.indexOf(a.kind) - KINDS.indexOf(b.kind));
    banner.hidden = lines.length === 0;
    if (JSON.stringify(lines) === shownKey) return;
    shownKey = JSON.stringify(lines);
    banner.replaceChildren(...lines.map((line) => h("p", { "data-kind": line.kind }, line.text)));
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
    const quorum = platform.judgement === undefined ? null : tracker.quorum(statuses, platform.judgement);
    broken = brokenParts(statuses).filter(({ part }) => !NOTED_PARTS.has(part));
    spare = quorum?.spare ?? 0;
    trouble = consensusTrouble(quorum, statuses.get(platform.node.index).status, platform.now());
    paint();
  });
  setInterval(paint, REPAINT_MS);
  paint();
}
