// The page of one task: what it waits for, its seven steps, signatures, choice of server, cost and proof.
//
// A section is redrawn only when its data changes, so that open details, selection and focus are kept. The status
// sentence at the top updates live.

import { announce, append, capitalize, copyableHex, factList, formatClock, formatDuration, formatFuel,
  formatBytes, h, inGwei, link, setChildren, setText, shortHex, timeElement, timeWithUtc } from "../dom.js";
import { accountLink, batchLink, chainTxLink, roundLink, serverLink } from "../links.js";
import { programLink } from "../explorer/tasks.js";
import { programOf } from "../kernel-names.js";
import { runtimeName } from "../market/terms.js";
import { drawServerChoice } from "../task/server-choice.js";
import { drawCheckers } from "../task/checkers.js";
import { drawEnvelope } from "../task/envelope.js";
import { drawMoney } from "../task/money.js";
import { ProofPanel } from "../task/proof.js";
import { decodeSignatures, drawCertificates, drawSignatures } from "../task/signatures.js";
import { TaskLoader, UNPAID_STATES } from "../task/loader.js";
import { buildStages } from "../task/stages.js";
import { createSteps, updateSteps } from "../task/steps.js";

const TASK_ID = /^0x[0-9a-f]{64}$/;
const VERIFY = 4; // the offer's flag

export async function mount(root, platform, params) {
  if (!TASK_ID.test(params.id ?? "")) {
    append(root, h("h1", {}, "No task"), h("p", {}, "A task's address is #/task/ and its id: 0x and 64 hex digits. "), h("p", {}, link("#/tasks", "All tasks")));
    return () => {};
  }
  const view = new TaskView(root, platform, params.id);
  view.loader.start();
  const timer = setInterval(() => view.tick(), 1_000);
  return () => {
    clearInterval(timer);
    view.loader.stop();
  };
}

// Replace the Unix times in ms in a status sentence from the node with clock times in the viewer's time zone.
function withClockTimes(sentence) {
  return sentence.replace(/\b1\d{12}\b/g, (at) => formatClock(Number(at)));
}

class TaskView {
  constructor(root, platform, id) {
    this.platform = platform;
    this.id = id;
    this.loader = new TaskLoader(platform, id, () => this.show());
    this.proof = new ProofPanel(platform);
    this.drawnKeys = {};
    this.steps = createSteps();
    this.state = h("span", { class: "tag", id: "task-state" }, "asking");
    this.sentence = h("p", { id: "task-why", class: "task-why" }, "asking a node");
    this.since = h("span", { class: "muted", id: "task-since" }, "");
    this.progress = h("p", { id: "task-progress", class: "task-progress", hidden: true },
      this.progressBar = h("progress", { "aria-label": "How far the task is" }), this.progressText = h("span", { class: "muted" }));
    this.waited = h("span", {}, "");
    this.parts = Object.fromEntries(["summary", "envelope", "details", "choice", "checkers", "money", "signed", "certificates"].map((name) => [name, h("div", { id: `task-${name}` })]));
    const section = (title, ...content) => h("section", { "aria-label": title }, h("h2", {}, title), content);
    const folded = (title, ...content) => h("details", { class: "task-more" }, h("summary", {}, h("h2", {}, title)), content);
    this.body = h("div", { class: "task-body", hidden: true },
      h("div", { class: "task-columns task-main" },
        h("div", {}, section("Seven steps", this.steps)),
        h("div", {}, section("Why this server", this.parts.choice), section("Who checked it", this.parts.checkers), section("Fuel and money", this.parts.money))),
      section("Proof", this.proof.element),
      section("Ids", this.parts.summary),
      folded("Envelope", this.parts.envelope),
      folded("Limits", this.parts.details),
      folded("Signatures", this.parts.signed, this.parts.certificates));
    this.loadingNote = h("p", { class: "muted" }, "Reading the task.");
    append(root,
      h("div", { class: "view-head" }, h("h1", { class: "task-title" }, "Task ", h("code", { title: id }, shortHex(id, 8, 6))), h("p", {}, this.state, " ", this.since),
        h("button", { type: "button", class: "quiet", onclick: () => this.#goToEnvelope() }, "Show the envelope")),
      h("div", { class: "task-now" }, this.sentence, this.progress),
      this.loadingNote, this.body);
  }

  show() {
    const { loader } = this;
    const { task, why } = loader; // why: the node's answer on what the task waits for
    const state = why?.state ?? task?.state;
    if (state) {
      setText(this.state, state);
      this.state.dataset.kind = state === "SETTLED" || state === "CERTIFIED" ? "good" : UNPAID_STATES.has(state) ? "bad" : "";
    }
    setText(this.sentence, why ? capitalize(inGwei(withClockTimes(why.sentence))) : loader.notFoundMessage ? `${capitalize(loader.notFoundMessage)}. It is asked for again each second.` : "Asking a node.");
    this.#announceChange(why);
    this.#showProgress(loader.progress);
    this.tick();
    this.loadingNote.hidden = task !== null || loader.notFoundMessage !== null;
    if (this.loadingNote.hidden) setText(this.loadingNote, "");
    if (!task) return;
    this.body.hidden = false;
    const signed = decodeSignatures(loader);
    const info = this.platform.info;
    this.#updatePart("summary", [task.state, task.executor, task.result, task.confirmed_by, task.batch, loader.batch?.chain_tx], () => this.#summary(task));
    this.#updatePart("envelope", [task.executor, task.result, loader.events.length, Boolean(loader.servers)], () => drawEnvelope(loader));
    this.#updatePart("details", [task.result, task.reopened], () => this.#details(task));
    this.#whenChanged("stages", [loader.events.length, loader.hasEvents, loader.proofs !== null, loader.round?.closed_ms, loader.batch, loader.settlement, signed.task?.hash, signed.result?.hash, signed.certificates.length, task.state, task.executor],
      () => updateSteps(this.steps, loader, signed, buildStages(loader, signed)));
    this.#updatePart("choice", [loader.round?.round, loader.round?.closed_ms, why?.choice, why?.decided_by, Boolean(why), task.round, Boolean(loader.servers)], () => drawServerChoice(loader));
    this.#updatePart("checkers", [loader.events.length, loader.hasEvents, task.state, task.result], () => drawCheckers(loader));
    this.#updatePart("money", [task.state, task.amount, task.result, loader.events.length, loader.round?.round, Boolean(info)], () => drawMoney({ ...loader, info }));
    this.#updatePart("signed", [signed.task?.hash, signed.result?.hash, signed.settlement?.hash, signed.stored, task.executor], () => drawSignatures(signed, task));
    const proofsFetched = loader.proofs !== null;
    this.#updatePart("certificates", [signed.certificates.map(({ signers }) => signers), proofsFetched], () => drawCertificates(signed, proofsFetched));
    this.proof.show(loader);
  }

  // The bar shows fuel against its limit while the task runs, and otherwise the stage's own count, if it has one.
  #showProgress(progress) {
    if (this.progress.hidden !== !progress) this.progress.hidden = !progress;
    if (!progress) return;
    const [done, total] = progress.stage === "running" ? [progress.fuel, progress.fuel_limit] : [progress.done, progress.total];
    if (total) this.progressBar.value = done / total;
    else this.progressBar.removeAttribute("value");
    setText(this.progressText, capitalize(progress.sentence));
  }

  // Notify screen readers only when the state or the reason codes change. The sentence changes every second while the task runs.
  #announceChange(why) {
    const key = why && [why.state, ...why.reasons.map(({ code }) => code)].join(" ");
    if (!why || key === this.announcedKey) return;
    this.announcedKey = key;
    announce(`${why.state}: ${withClockTimes(why.sentence)}`);
  }

  tick() {
    const since = this.loader.why?.since_ms;
    if (since === null || since === undefined) return;
    if (this.sinceMs !== since) setChildren(this.since, "since ", timeElement(since), this.waited);
    this.sinceMs = since;
    setText(this.waited, this.loader.isFinished ? "" : `, ${formatDuration(Math.max(0, this.platform.now() - since))}`);
  }

  #updatePart(name, inputs, draw) {
    this.#whenChanged(name, inputs, () => setChildren(this.parts[name], draw()));
  }

  #whenChanged(name, inputs, update) {
    const key = JSON.stringify(inputs);
    if (this.drawnKeys[name] === key) return;
    this.drawnKeys[name] = key;
    update();
  }

  #goToEnvelope() {
    const section = this.parts.envelope.parentElement;
    section.open = true;
    section.querySelector("summary").focus({ preventScroll: true });
    section.scrollIntoView({ block: "center" });
  }

  #summary(task) {
    const { offer } = task;
    const confirmedBy = task.confirmed_by?.map((id) => `server ${id}`).join(" and ");
    return factList([
      ["Task id", copyableHex(task.id, "task id")],
      ["Device", [accountLink(offer.ue), " ", copyableHex(offer.ue, "device's address")]],
      ["Program", [programLink(offer), " ", programOf(offer) === offer.module_digest ? copyableHex(offer.module_digest, "module digest") : null]],
      ["Runtime", offer.long ? runtimeName(offer.long.runtime) : null],
      ["Source", serverLink(offer.source)],
      ["Executor", task.executor === null ? "none yet" : serverLink(task.executor)],
      ["Allocated in", task.round === null ? null : roundLink(task.round)],
      ["Payment", task.batch === null ? null : batchLink(task.batch)],
      ["On Ethereum", task.state === "SETTLED" && this.loader.batch?.chain_tx ? chainTxLink(this.loader.batch.chain_tx) : null],
      ["Result", task.result ? [h("code", {}, task.result.code), " ", copyableHex(task.result.result_digest, "result digest")] : "none yet"],
      ["Verified", confirmedBy ? `the same on ${confirmedBy}` : offer.flags & VERIFY ? "asked for" : null],
    ]);
  }

  #details(task) {
    const { offer } = task;
    const { run_ms: runMs, files = [] } = offer.long ?? {};
    return factList([
      ["Files", files.length ? `${files.length}, ${formatBytes(files.reduce((sum, { size }) => sum + size, 0))} in all` : null],
      ["Deadline", timeWithUtc(offer.deadline_ms)],
      ["Desired", formatDuration(offer.desired_ms)],
      ["Limits", `${formatFuel(offer.fuel_limit)}, ${runMs ? `${formatDuration(runMs)} of processor time, ` : ""}${formatBytes(offer.memory_pages * 65_536)} of memory, ${formatBytes(offer.output_octets)} out`],
      ["Nonce", h("code", {}, String(offer.nonce))],
      ["Trace id", copyableHex(task.trace_id, "trace id")],
      ["Sold again", task.reopened ? `${task.reopened} times back to open` : null],
    ]);
  }
}
