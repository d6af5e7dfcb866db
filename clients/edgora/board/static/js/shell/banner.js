// The connection and consensus status that every view shows.
//
// An indicator in the page header always shows the current node and the state of the connection. A banner below the
// header appears only when something is wrong or has just recovered.

import { announce, clock, h, say } from "../dom.js";
import { Hearing, quorumWords } from "../ledger/quorum.js";

const GOOD_NEWS_MS = 8_000; // how long the "is back" notice stays
const SAYS_IT_ITSELF = new Set(["ledger"]); // views that show the state of consensus themselves
const WORTH_SAYING_MS = 3_000; // a shorter view change or catch-up is normal and is not reported

// Return a sentence on what is wrong with consensus, or null if nothing is. `quorum` comes from `Hearing.quorum`, and
// `status` is the current node's status.
function consensusTrouble(quorum, status, now) {
  if (quorum && (!quorum.enough || quorum.newest.alarm)) return quorumWords(quorum);
  const waits = status !== null && (status.waiting === "VIEW_CHANGE" || status.waiting === "SYNCING");
  if (!waits || status.waiting_since_ms < WORTH_SAYING_MS) return null;
  return `consensus waits since ${clock(now - status.waiting_since_ms).slice(0, 8)}: ${status.sentence.replace(/; since \d+ ms$/, "")}`;
}

export function connectionBanner(platform, mark, banner) {
  let hide = 0;
  let trouble = null;
  const hearing = new Hearing();

  const paint = () => {
    const { kind, sentence } = platform.notice;
    mark.dataset.kind = kind;
    say(mark, kind === "lost" ? "no node answers" : kind === "connecting" ? "connecting" : `node ${platform.node.index}`);
    mark.title = sentence;
    const lines = [];
    if (kind === "lost" || kind === "switched") lines.push(sentence);
    if (kind === "back" && hide) lines.push(sentence);
    if (trouble && !SAYS_IT_ITSELF.has(document.getElementById("view").dataset.view)) lines.push(trouble);
    banner.hidden = lines.length === 0;
    banner.dataset.kind = trouble || kind === "lost" ? "bad" : kind === "switched" ? "warn" : "good";
    if (lines.join("\n") !== banner.dataset.lines) {
      banner.dataset.lines = lines.join("\n");
      banner.replaceChildren(...lines.map((line) => h("p", {}, line)));
    }
  };

  platform.on("node", (notice) => {
    clearTimeout(hide);
    hide = 0;
    if (notice.kind === "back") hide = setTimeout(() => { hide = 0; paint(); }, GOOD_NEWS_MS);
    if (notice.kind === "connected") announce(notice.sentence);
    paint();
  });
  platform.on("status", (statuses) => {
    hearing.take(statuses);
    trouble = consensusTrouble(hearing.quorum(statuses), statuses.get(platform.node.index).status, platform.now());
    paint();
  });
  paint();
}
