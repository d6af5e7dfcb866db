// Describes the state of consensus. Whether the ledger runs is judged by a node, in /v1/tolerance. This module adds who
// has been silent since when, from what each reachable node reports about its peers and what this page observes.
//
// A validator is *heard* if another validator, one that answers this page, has received a message from it over a live
// connection in the last five seconds (nodes send twice a second). If no other validator answers this page, a validator
// is heard if it answers the page itself. So a node that is stopped, paused or cut off from its peers counts as silent.
// A node whose REST API alone is unreachable does not.
//
// On a slow platform the judgement is late or uncertain. A height that rises then shows that the ledger runs.

import { capitalize, formatClock, formatDuration } from "../dom.js";

const QUIET_MS = 5_000; // a validator that has sent nothing for this long is silent, as in a node's judgement
const STANDSTILL_MS = 10_000; // for so long, a new block shows that the ledger runs

// Keeps each node's last status with its arrival time, because the times in a status are relative ("n ms ago").
export class QuorumTracker {
  #latest = new Map();
  #roseMs = -Infinity; // when a node last reported a new greatest height

  // `statuses` maps a node's index to the state of its poll. In it, `gone_ms` is when the node last stopped answering.
  update(statuses) {
    for (const { index, status } of statuses.values()) {
      const previous = this.#latest.get(index);
      if (status && previous && [...this.#latest.values()].every((known) => known.status.committed_height < status.committed_height)) this.#roseMs = Date.now();
      if (status && previous?.status !== status) this.#latest.set(index, { status, at: Date.now() });
      if (!status) this.#latest.delete(index);
    }
  }

  // Return the current state of consensus, or null if no node has a status. A witness is a node that has
  // one. In the result, `heard` and `validators` are counts, and `newest` is the status with the greatest height.
  // `judgement` is the platform's.
  quorum(statuses, judgement = null, now = Date.now()) {
    const witnesses = [...this.#latest].map(([index, { status, at }]) => ({ index, status, age: now - at }));
    if (!witnesses.length) return null;
    const newest = witnesses.reduce((best, witness) => (witness.status.committed_height > best.status.committed_height ? witness : best));
    const { quorum, voters } = newest.status;
    const nodes = voters.map(({ index, address }) => assessNode(index, address, statuses.get(index), witnesses, now));
    const silent = nodes.filter((node) => !node.heard);
    const heard = nodes.length - silent.length;
    const isJudged = judgement?.ledger === "STANDS_STILL" || (judgement?.ledger === "RUNS" && heard >= quorum); // silence outdates a good judgement
    const isRising = nodes.filter((node) => node.connected).length >= quorum && witnesses.every(({ age }) => now - age - this.#roseMs < STANDSTILL_MS);
    const ledger = isJudged ? judgement.ledger : isRising ? "RUNS" : "UNKNOWN";
    // These answer this page, but did not answer the judging node in time.
    const late = nodes.filter(({ index, status }) => status && judgement?.unconfirmed.includes(index));
    const isSlow = !isJudged || late.length > 0;
    const spare = ledger === "STANDS_STILL" ? -1 : Math.min(isSlow ? Infinity : judgement.spare, heard - quorum); // how many more may fail
    // Catching up is left out, because it comes and goes under load.
    const observers = nodes.filter((node) => node.heard && isJudged && !judgement.voting.includes(node.index) && !late.includes(node) && node.status?.waiting !== "SYNCING");
    const halted = witnesses.filter(({ status }) => status.alarm);
    return { nodes, silent, observers, halted, heard, spare, quorum, validators: nodes.length, ledger, isSlow, judgement, newest: newest.status };
  }
}

// Return "bad" only for what is known to fail, "warn" for what is uncertain or weakened, and otherwise "good".
export function severityOf({ ledger, isSlow, silent, observers, halted }) {
  if (ledger === "STANDS_STILL" || halted.length) return "bad";
  return isSlow || silent.length || observers.length ? "warn" : "good";
}

function assessNode(index, address, pollState, witnesses, now) {
  const selfReport = witnesses.find((witness) => witness.index === index);
  const reports = witnesses.filter((witness) => witness.index !== index).flatMap(({ status, age }) => {
    const voter = status.voters.find((candidate) => candidate.index === index);
    if (!voter) return []; // during a handover, this witness may still list the previous validators
    return [{ ago: voter.last_heard_ms === null ? null : voter.last_heard_ms + age, voter }];
  });
  const lastHeardAgo = reports.reduce((min, { ago }) => (ago !== null && (min === null || ago < min) ? ago : min), null);
  const heard = reports.length ? reports.some(({ voter }) => voter.connected && (voter.last_heard_ms ?? Infinity) < QUIET_MS) : Boolean(selfReport);
  const connected = !reports.length || reports.some(({ voter }) => voter.connected);
  const goneMs = pollState?.ok === false ? pollState.gone_ms : null;
  const silentSinceMs = lastHeardAgo === null ? goneMs : now - lastHeardAgo;
  return {
    index, address, heard, connected, reachable: pollState?.ok ?? null, gone_ms: goneMs,
    since_ms: heard ? null : silentSinceMs,
    height: selfReport?.status.committed_height ?? Math.max(0, ...reports.map(({ voter }) => voter.committed_height)),
    view: selfReport?.status.view ?? Math.max(0, ...reports.map(({ voter }) => voter.view)),
    sentence: selfReport?.status.sentence ?? null, status: selfReport?.status ?? null,
  };
}

const plural = (count, word) => `${count} ${word}${count === 1 ? "" : "s"}`;

// "node 2 has been silent since 13:04:05.120"
function silenceText({ index, since_ms }) {
  return since_ms === null ? `node ${index} is silent and was never heard` : `node ${index} has been silent since ${formatClock(since_ms)}`;
}

// Describe the quorum. The text has no running timers, so it changes only when the state does.
export function describeQuorum(consensus) {
  return [describeLedger(consensus), ...consensus.halted.map(haltText)].join(" ");
}

function haltText({ index, status }) {
  const { cause, fix } = status.troubles.alarm;
  return `Node ${index} has stopped voting for good: ${cause}.${fix ? ` ${capitalize(fix)}.` : ""}`;
}

function describeLedger({ ledger, isSlow, judgement, quorum, validators, heard, silent, observers, spare }) {
  const quorumText = `${quorum} of ${validators} votes are needed to commit a block`;
  const silentText = capitalize(silent.map(silenceText).join(", "));
  if (ledger === "RUNS" && isSlow && !observers.length) return `The ledger runs, but nodes answer slowly.${silentText && ` ${silentText}.`}`;
  if (heard < quorum) {
    const verdict = ledger === "STANDS_STILL" ? "The ledger stands still" : "It is not known whether the ledger runs";
    return `${verdict}: ${quorumText}, and only ${heard} of ${validators} validators are heard. ${silentText}.`;
  }
  if (ledger === "UNKNOWN") return "This page is still finding out whether the ledger runs: not enough validators have confirmed that they vote.";
  if (ledger !== "RUNS" || observers.length) return `${capitalize(judgement.sentence)}.`;
  const spareText = `The consortium can take ${spare ? plural(spare, "more failure") : "no more failure"}.`;
  if (silent.length) return `The ledger goes on: ${quorumText}, and ${plural(heard, "validator")} are heard. ${silentText}. ${spareText}`;
  return `All ${validators} validators are heard; ${quorumText}. ${spareText}`;
}

// Return a node's status sentence, with "since N ms" rewritten as a readable duration.
export function nodeStatusText({ sentence, status }) {
  return sentence === null ? null : sentence.replace(/; since \d+ ms$/, `, for ${formatDuration(status.waiting_since_ms)}`);
}

export function heardText(node, now = Date.now()) {
  if (node.heard) return "yes";
  return node.since_ms === null ? "never" : `silent for ${formatDuration(Math.max(0, now - node.since_ms))}`;
}

export function reachableText({ reachable, gone_ms }) {
  if (reachable === null) return "asking";
  return reachable ? "yes" : `no, since ${formatClock(gone_ms)}`;
}
