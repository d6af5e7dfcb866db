// The story of one lie: the false result, the audit, the fine, and what the user got and paid.
//
// All of it comes from the task's events and the fine's batch. Only the numbers behind the hashes come from the board,
// which has sent the task, and they are shown only if they match the hash that the server filed. So does the
// answer that the board got when it sent the work again.

import { append, capitalize, copyableHex, formatDuration, formatGwei, formatInteger, gwei, h, link, setChildren, setText, taskLink } from "../dom.js";
import { drawPayments } from "../explorer/payments.js";
import { LieButton } from "../lie/button.js";
import { accountLink, batchLink, chainTxLink, serverList, withLinks } from "../links.js";
import { Problem } from "../platform.js";
import { Poller } from "../requests.js";
import { TaskLoader } from "../task/loader.js";

const VERIFY = 4; // the offer's flag
const FINE_POLL_MS = 1_000;
const SEARCHED_BATCHES = 5; // a fine is in the first batch after its verdict that has room for it

export function mount(root, platform, params) {
  const id = params.id.toLowerCase();
  const [title, cards, paid] = [h("h1", {}, "A lie"), h("ol", { class: "lie-story" }), h("div", { class: "lie-payments" })];
  const story = { shown: null, fine: undefined }; // `fine` is null once the batches were searched in vain
  let drawnKey = null;
  const draw = () => {
    const key = JSON.stringify([loader.events.length, loader.hasEvents, loader.task?.state, loader.notFoundMessage, story]);
    if (key === drawnKey) return;
    drawnKey = key;
    const facts = factsOf(loader, story);
    setText(title, loader.hasEvents ? headline(facts) : "A lie");
    setChildren(cards, loader.hasEvents ? [falseResult, audit, fine, userGets].map((part) => card(facts, ...part(facts)))
      : h("li", {}, loader.notFoundMessage ? `${capitalize(loader.notFoundMessage)}.` : "Asking the node."));
    setChildren(paid, story.fine && drawPayments(story.fine.payments, `Who paid whom: the fine, as the contract took it in batch ${story.fine.batch.id}`));
  };
  const loader = new TaskLoader(platform, id, draw);
  const button = new LieButton(platform, ({ shown }) => {
    story.shown = shown.find(({ task }) => task === id) ?? story.shown;
    draw();
  });
  const finding = new Poller(FINE_POLL_MS, async (signal) => {
    const { verdict, liar } = factsOf(loader, story);
    if (!verdict?.data.penalties.length) return;
    story.fine = await findFine(platform, verdict.time_ms, liar, signal);
    if (story.fine?.batch.chain_tx) finding.stop();
    draw();
  });
  append(root, h("div", { class: "view-head" }, title, button.element), cards, paid,
    h("p", { class: "muted" }, "This is task ", taskLink(id), ". By default, a second server checks each result before its user gets it. Of the other tasks, a random sample is ", link("#/audits", "audited"), "."));
  loader.start();
  return () => { for (const part of [loader, button, finding]) part.stop(); };
}

// Return {batch, payments} for the settled batch that has fined a server after `sinceMs`, or null if there is none yet.
async function findFine(platform, sinceMs, server, signal) {
  const batches = await platform.list("/v1/batches", { stopAt: (batch) => batch.frozen_ms < sinceMs, signal });
  for (const batch of batches.filter(({ frozen_ms, state }) => frozen_ms >= sinceMs && state === "SETTLED").reverse().slice(0, SEARCHED_BATCHES)) {
    const answer = await platform.get(`/v1/batches/${batch.id}/payments`, { signal }).catch((error) => {
      if (!(error instanceof Problem)) throw error;
      return { payments: [] };
    });
    const payments = answer.payments.filter((payment) => payment.kind === "fine" && payment.server === server);
    if (payments.length) return { batch, payments };
  }
  return null;
}

function factsOf({ task, events }, { shown, fine: taken }) {
  const last = (type) => events.findLast((event) => event.type === type);
  const [filed, verdict] = [last("ResultFiled"), last("Verdict")];
  return {
    task, filed, verdict, taken, shown, ended: last("TaskEnded"), liar: filed?.data.executor ?? shown?.server,
    checkers: events.findLast(({ type, data }) => type === "AuditDrawn" && data.number === 0)?.data.auditors.map(({ server }) => server) ?? [],
    audits: events.filter((event) => event.type === "AuditFiled"), isCaught: verdict?.data.upheld === false,
    numbers: filed && shown?.false_digest === filed.data.result_digest ? shown : null,
  };
}

function headline({ liar, filed, verdict, isCaught, ended }) {
  if (isCaught) return `Server ${liar} lied, and was caught`;
  if (verdict) return `Server ${liar} told the truth`;
  if (ended) return "The task ended before a verdict";
  return filed ? `Server ${liar} has answered. Is it true?` : "A server is about to lie";
}

// `event` ends the step; without one, the step still waits. It has no time if it is not this task's.
function card({ task }, title, event, figure, ...words) {
  return h("li", { class: "panel", "data-done": Boolean(event) },
    h("h2", {}, title, event?.time_ms ? h("small", { class: "muted" }, ` after ${formatDuration(Math.max(0, event.time_ms - task.opened_ms))}`) : null),
    h("p", { class: "lie-figure" }, event ? figure : "…"), words.filter(Boolean).map((line) => h("p", {}, withLinks(line))));
}

function falseResult({ task, filed, numbers, verdict, liar }) {
  const title = verdict?.data.upheld ? "The result" : "The false result";
  if (!filed) return [title, null, "", `${capitalize(task.why)}.`];
  return [title, filed, numbers ? h("span", { class: "lie-false" }, `${numbers.question} = ${numbers.false}`) : `Signed by server ${liar}`,
    [accountLink(task.offer.ue), numbers ? ` asked server ${liar} for ${numbers.question}. The server signed this answer, and put its hash on the ledger:` : ` sent server ${liar} a task. It put the hash of its answer on the ledger:`],
    copyableHex(filed.data.result_digest, "hash of the result")];
}

function audit({ verdict, audits, checkers, numbers, liar, ended }) {
  const title = checkers.length ? "The check" : "The audit";
  const checked = checkers.length ? `${capitalize(serverList(checkers))} checked it, by a run at the same time.` : null;
  const hashes = audits.map(({ data }) => [`Server ${data.auditor}: `, copyableHex(data.result_digest, "auditor's hash")]);
  if (!verdict) return [title, null, "", checked, ended ? "There was no verdict." : "Other servers compute the task again.", ...hashes];
  const { agreeing, against, upheld } = verdict.data;
  return [title, verdict, upheld ? "Confirmed" : `Outvoted, ${agreeing.length} to ${against.length}`, checked,
    upheld ? "The other servers got the same result."
      : `In an audit, ${serverList(agreeing)} agreed with each other, and not with server ${liar}.${numbers ? ` ${numbers.question} is ${numbers.right}.` : ""}`,
    ...hashes];
}

function fine({ verdict, isCaught, liar, taken }) {
  if (!isCaught) return ["The fine", verdict, "None", verdict ? null : "A server that is outvoted is fined."];
  const parts = taken?.payments ?? verdict.data.penalties.filter(({ server }) => server === liar);
  const sum = parts.reduce((total, { wei }) => total + BigInt(wei), 0n);
  const { batch } = taken ?? {};
  return ["The fine", verdict, gwei(sum), `Server ${liar} pays it from its stake. The fine is far above the task's price, so that lying never pays. The server comes last for new tasks for an hour or more.`,
    batch ? ["The contract took it in ", batchLink(batch.id), batch.chain_tx ? [", by the Ethereum transaction ", chainTxLink(batch.chain_tx), ` for ${formatInteger(batch.gas_used)} gas`] : null, "."]
      : taken === null && "It waits for the next batch of payments."];
}

// A user whose task is checked gets no false result, and its client sends the work again. Only a show tells what came of that.
function userGets(facts) {
  const { task, shown, isCaught } = facts;
  if (!shown) return userPays(facts);
  const title = "The user's answer";
  const spared = isCaught && ["The check kept the false result from ", accountLink(task.offer.ue), ", who paid nothing for it."];
  if (shown.failure) return [title, {}, "None", spared, `${capitalize(shown.failure)}.`];
  if (!shown.answer) return [title, null, "", spared, facts.ended ? "Its client sends the work again." : "Its client waits for a checked result."];
  const { task: answering, value, servers, cost } = shown.answer;
  return [title, {}, h("span", { class: value === shown.right ? "lie-true" : "lie-false" }, `${shown.question} = ${value}`), spared,
    [answering === task.id ? null : ["Its client sent the work again, as task ", taskLink(answering), ". "], `${capitalize(serverList(servers))} computed this answer, for `, gwei(cost), "."]];
}

function userPays({ task, ended, verdict, isCaught }) {
  const gas = BigInt(task.settling ?? 0);
  if (!ended) return ["The user pays", verdict, gwei(BigInt(task.cost ?? 0) + gas), `${gas ? `Of that, ${formatGwei(gas)} are for gas. ` : ""}${formatGwei(task.maximum)} were reserved for the task.`];
  return ["The user pays", ended, h("span", { class: "lie-true" }, "Nothing"),
    [`The ${formatGwei(task.maximum)} that `, accountLink(task.offer.ue), " had reserved for the task are free again."],
    isCaught && task.offer.flags & VERIFY ? "It never got the false result." : null];
}
