// The connection and consensus status that every view shows.
//
// An indicator in the page header always shows the current node, which the page reads from, and the connection's state.
// A banner below the header appears only when something is wrong or has just recovered. It is red only while tasks
// or payments fail. What merely leaves rounds to another plan is a note on the pages about rounds.

import { announce, formatClockSeconds, h, setText } from "../dom.js";
import { describeQuorum, QuorumTracker } from "../ledger/quorum.js";

const RECOVERY_NOTICE_MS = 8_000; // how long the "is back" notice stays
const VIEWS_WITH_CONSENSUS = new Set(["ledger"]); // views that show the state of consensus themselves
const MIN_REPORTED_WAIT_MS = 3_000; // a shorter view change or catch-up is normal and is not reported
const FAILED_VIEW_CHANGE_MS = 10_000; // so long without a primary, no task has been ordered
const NOTED_PARTS = new Set(["bus", "allocator", "policy"]); // as in `edgora status`

// Return {text, isBad} for what is wrong with consensus, or null if nothing is. `quorum` comes from a QuorumTracker, and
// `status` is the current node's status.
function consensusTrouble(quorum, status, now) {
  const isBad = Boolean(quorum && quorum.ledger !== "RUNS");
  if (isBad || quorum?.observers.length || quorum?.halted.length) return { text: describeQuorum(quorum), isBad };
  const isWaiting = status !== null && (status.waiting === "VIEW_CHANGE" || status.waiting === "SYNCING");
  if (!isWaiting || status.waiting_since_ms < MIN_REPORTED_WAIT_MS) return null; // waiting_since_ms is a duration
  return { text: `consensus waits since ${formatClockSeconds(now - status.waiting_since_ms)}: ${status.sentence.replace(/; since \d+ ms$/, "")}`,
    isBad: status.waiting === "VIEW_CHANGE" && status.waiting_since_ms >= FAILED_VIEW_CHANGE_MS };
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
  const tracker = new QuorumTracker();

  const paint = () => {
    const { kind, sentence } = platform.notice; // kind: connecting, connected, lost, switched (to another node) or back
    indicator.dataset.kind = kind;
    setText(indicator, kind === "lost" ? "no node answers" : kind === "connecting" ? "connecting" : `node ${platform.node.index}`);
    indicator.title = sentence;
    const lines = [];
    if (kind === "lost" || kind === "switched") lines.push(sentence);
    if (kind === "back" && hideTimer) lines.push(sentence);
    if (trouble && !VIEWS_WITH_CONSENSUS.has(document.getElementById("view").dataset.view)) lines.push(trouble.text);
    // The others do without a few nodes that miss the chain, so what that would mean is cut off.
    const fails = ({ part, nodes }) => part !== "chain" || nodes.length > spare;
    lines.push(...broken.map((one) => (fails(one) ? one.text : one.text.split(", so ")[0])));
    banner.hidden = lines.length === 0;
    const isFailing = trouble?.isBad || kind === "lost" || broken.some(fails);
    banner.dataset.kind = isFailing ? "bad" : trouble || broken.length || kind === "switched" ? "warn" : "good";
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
    const quorum = platform.judgement === undefined ? null : tracker.quorum(statuses, platform.judgement);
    broken = brokenParts(statuses).filter(({ part }) => !NOTED_PARTS.has(part));
    spare = quorum?.spare ?? 0;
    trouble = consensusTrouble(quorum, statuses.get(platform.node.index).status, platform.now());
    paint();
  });
  paint();
}
