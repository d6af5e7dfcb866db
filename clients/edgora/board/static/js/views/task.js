// The page of one task: what it waits for, its timeline, signatures, choice of server, cost and proof.
//
// A section is redrawn only when its data changes, so that open details, selection and focus are kept. The status
// sentence at the top updates live.

import { announce, append, clear, clock, digest, factList, fuel, h, integer, link, ms, octets, setText, short, time, timeWithUtc } from "../dom.js";
import { kernelName } from "../kernels.js";
import { drawChoice } from "../task/choice.js";
import { drawMoney } from "../task/money.js";
import { ProofPanel } from "../task/proof.js";
import { drawCertificates, drawSignatures, decodeSignatures } from "../task/signed.js";
import { TaskSource, UNPAID_STATES } from "../task/source.js";
import { drawStages, buildStages } from "../task/stages.js";

const TASK_ID = /^0x[0-9a-f]{64}$/;

export async function mount(root, platform, params) {
  if (!TASK_ID.test(params.id ?? "")) {
    append(root, h("h1", {}, "No task"), h("p", {}, "A task's address is #/task/ and its id: 0x and 64 hex digits. "), h("p", {}, link("#/city", "The tasks in view")));
    return () => {};
  }
  const view = new TaskView(root, platform, params.id);
  view.source.start();
  const timer = setInterval(() => view.tick(), 1_000);
  return () => {
    clearInterval(timer);
    view.source.stop();
  };
}

// Replace the Unix times in ms in a reason's sentence (market.reasons) with clock times in the viewer's time zone.
export function withClockTimes(sentence) {
  return sentence.replace(/\b1\d{12}\b/g, (at) => clock(Number(at)));
}

class TaskView {
  constructor(root, platform, id) {
    this.platform = platform;
    this.id = id;
    this.source = new TaskSource(platform, id, () => this.show());
    this.proof = new ProofPanel(platform);
    this.drawnKeys = {};
    this.state = h("span", { class: "tag", id: "task-state" }, "asking");
    this.sentence = h("p", { id: "task-why", class: "task-why" }, "asking a node");
    this.since = h("span", { class: "muted", id: "task-since" }, "");
    this.waited = h("span", {}, "");
    this.parts = Object.fromEntries(["summary", "stages", "choice", "money", "signed", "certificates"].map((name) => [name, h("div", { id: `task-${name}` })]));
    const section = (title, ...content) => h("section", { "aria-label": title }, h("h2", {}, title), content);
    this.body = h("div", { class: "task-body", hidden: true },
      this.parts.summary,
      h("div", { class: "task-columns" },
        h("div", {}, section("Timeline", this.parts.stages)),
        h("div", {}, section("Why this server", this.parts.choice), section("Fuel and money", this.parts.money), section("Proof", this.proof.element))),
      section("Signatures", this.parts.signed, this.parts.certificates));
    this.loadingNote = h("p", { class: "muted" }, "Reading the task.");
    append(root,
      h("p", { class: "crumb" }, link("#/city", "City"), " / task"),
      h("h1", { class: "task-title" }, "Task ", h("code", { title: id }, short(id, 8, 6))),
      h("div", { class: "panel task-now" }, h("p", { class: "task-now-head" }, this.state, " ", this.since), this.sentence),
      this.loadingNote, this.body);
  }

  show() {
    const { source } = this;
    const { task, why } = source;
    const state = why?.state ?? task?.state;
    if (state) {
      setText(this.state, state);
      this.state.dataset.kind = state === "SETTLED" || state === "CERTIFIED" ? "good" : UNPAID_STATES.has(state) ? "bad" : "";
    }
    setText(this.sentence, why ? capitalize(withClockTimes(why.sentence)) : source.missing ? `${capitalize(source.missing)}. It is asked for again each second.` : "Asking a node.");
    this.#announceChange(why);
    this.tick();
    this.loadingNote.hidden = task !== null || source.missing !== null;
    if (this.loadingNote.hidden) setText(this.loadingNote, "");
    if (!task) return;
    this.body.hidden = false;
    const signed = decodeSignatures(source);
    const info = this.platform.info;
    this.#updatePart("summary", [task.state, task.executor, task.result], () => this.#summary(task));
    this.#updatePart("stages", [source.events.length, source.round?.closed_ms, source.batch, source.settlement, signed.task?.hash, signed.result?.hash],
      () => drawStages(buildStages(source, signed), timeWithUtc));
    this.#updatePart("choice", [source.round?.round, source.round?.closed_ms, why?.choice, task.round], () => drawChoice(source));
    this.#updatePart("money", [task.amount, task.result, source.events.length, source.round?.round, Boolean(info)], () => drawMoney({ ...source, info }));
    this.#updatePart("signed", [signed.task?.hash, signed.result?.hash, signed.settlement?.hash, signed.stored], () => drawSignatures(signed, task.offer));
    const proofsFetched = source.proofs !== null;
    this.#updatePart("certificates", [signed.certificates.length, proofsFetched], () => drawCertificates(signed, proofsFetched));
    this.proof.show(source);
  }

  // Notify screen readers only when the state or the reason codes change. The sentence changes every second of a run.
  #announceChange(why) {
    const key = why && [why.state, ...why.reasons.map(({ code }) => code)].join(" ");
    if (!why || key === this.announcedKey) return;
    this.announcedKey = key;
    announce(`${why.state}: ${withClockTimes(why.sentence)}`);
  }

  tick() {
    const since = this.source.why?.since_ms;
    if (since === null || since === undefined) return;
    if (this.sinceMs !== since) clear(this.since, "since ", time(since), this.waited);
    this.sinceMs = since;
    setText(this.waited, this.source.isFinal ? "" : `, ${ms(Math.max(0, this.platform.now() - since))}`);
  }

  #updatePart(name, inputs, draw) {
    const key = JSON.stringify(inputs);
    if (this.drawnKeys[name] === key) return;
    this.drawnKeys[name] = key;
    clear(this.parts[name], draw());
  }

  #summary(task) {
    const { offer } = task;
    return factList([
      ["Task id", digest(task.id, "task id")],
      ["UE", digest(offer.ue, "UE's address")],
      ["Kernel", [kernelName(offer.module_digest), " ", digest(offer.module_digest, "module digest")]],
      ["Source", `server ${offer.source}`],
      ["Executor", task.executor === null ? "none yet" : `server ${task.executor}`],
      ["Input", [octets(offer.input_octets), ", sealed: ", digest(offer.input_digest, "digest of the sealed input")]],
      ["Deadline", timeWithUtc(offer.deadline_ms)],
      ["Desired", ms(offer.desired_ms)],
      ["Limits", `${fuel(offer.fuel_limit)}, ${integer(offer.memory_pages)} pages, ${octets(offer.output_octets)} out`],
      ["Result", task.result ? [h("code", {}, task.result.code), " ", digest(task.result.result_digest, "result digest")] : "none yet"],
      ["Sealed result", task.result?.cipher_digest ? [digest(task.result.cipher_digest, "digest of the sealed result"), ` kept by servers ${task.result.holders.join(", ")} too`] : null],
      ["Result key", digest(offer.result_key, "hash of the result key")],
      ["Input's key", ["commitment ", digest(offer.key_commit, "commitment to the input's key")]],
      ["Nonce", h("code", {}, String(offer.nonce))],
      ["Trace id", digest(task.trace_id, "trace id")],
      ["Sold again", task.reopened ? `${task.reopened} times back to open` : null],
    ]);
  }
}

function capitalize(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
