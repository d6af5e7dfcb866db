// The card of one submission: its progress and status, then its result and the checks that the result passed.
//
// A submission comes from worker.js. Its less obvious fields:
//   before        the input picture, if the input is one
//   done          the number of STEPS that are completed
//   story         what has happened, as [{atMs, sentence}]
//   parts, back   the number of tasks into which it was split, and how many of them have a verified result
//   tasks         the ids of its tasks, which may include lost ones; `result.tasks` are those that gave the result
//   ends          after an `error`, what became of them, as [{task, cost, reason}]; `cost` is null while it is not known
//   result.found  what a model found, for models/findings.js
//   paid          once it has ended, the wei that its tasks took from the deposit, as {amount, settling}
//   local         true if it is computed on this device
//   ended         how it ended, such as "settled" or "refused"; unset while it is under way

import { announce, download, formatClockSeconds, formatDuration, h, link, money, setChildren, setText, timeElement } from "../dom.js";
import { linkList } from "../links.js";
import { compareSlider } from "./compare-slider.js";
import { explainFailure } from "./failure.js";

const STEPS = ["seal", "order", "compute", "check", "pay"];

function ledgerLinks(tasks) {
  if (tasks.length < 2) return tasks.map((task) => link(`#/task/${task}`, "On the ledger"));
  return ["On the ledger: ", linkList([...tasks.keys()], (index) => link(`#/task/${tasks[index]}`, `task ${index + 1}`, { class: "id" }))];
}

export class SubmissionCard {
  #urls = [];
  #shownKey = ""; // names the outcome on display; pictures and outcome are redrawn only when it changes

  // `checks` maps each check's name to its description. `onRetry(file, kernel)` puts a submission back into the form.
  constructor(submission, checks, onRetry) {
    this.checks = checks;
    this.onRetry = onRetry;
    this.picture = h("div", { class: "slip-picture" });
    this.steps = STEPS.map((step) => h("li", {}, step));
    this.stepList = h("ol", { class: "slip-steps", "aria-label": "How far it is" }, this.steps);
    this.status = h("p", { class: "slip-why" });
    this.findings = h("div");
    this.where = h("span");
    this.receipt = h("p");
    this.outcome = h("div");
    this.historyList = h("ol", { class: "slip-story" });
    this.element = h("article", { class: "slip", "data-slip": submission.id, "aria-label": submission.name || submission.kernel || "own module", tabindex: "-1" },
      this.picture, this.findings, this.stepList, this.status, this.outcome, this.historyPanel = h("details", { hidden: true }, h("summary", {}, "What happened"), this.historyList));
    this.show(submission);
  }

  show(submission) {
    const { done = 0, story = [], result, ended, error, local, parts, back } = submission;
    this.element.dataset.state = ended ?? (result ? "delivered" : "open");
    this.steps.forEach((step, index) => {
      step.dataset.step = index < done ? "done" : index === done && !ended ? "now" : "ahead";
      if (step.dataset.step === "now") step.setAttribute("aria-current", "step");
      else step.removeAttribute("aria-current");
    });
    this.stepList.hidden = Boolean(ended || local);
    const latest = story.at(-1)?.sentence ?? (local ? "computing on this device" : "reading and sealing your file");
    setText(this.status, ended ? "" : parts > 1 && !result ? `${back ?? 0} of ${parts} parts are back; ${latest}` : latest);
    this.historyPanel.hidden = !story.length;
    setChildren(this.historyList, story.map(({ atMs, sentence }) => h("li", {}, h("time", {}, formatClockSeconds(atMs)), " ", sentence)));
    const failure = error && explainFailure(submission);
    const key = failure ? JSON.stringify(failure) : result ? `result ${ended}` : submission.before ? "before" : "none";
    if (key === this.#shownKey) return;
    const firstDraw = !this.#shownKey;
    // The payment changes only the receipt. The reader may be pressing a button of the result at that moment.
    const showsResult = result && !failure && this.#shownKey.startsWith("result");
    this.#shownKey = key;
    if (result && !local) setChildren(this.receipt, this.#receiptContent(submission));
    if (!showsResult) {
      this.#showPictures(submission);
      setChildren(this.outcome, failure ? this.#errorContent(submission, failure) : result ? this.#resultContent(submission) : ended ? this.#endedContent(submission) : null);
      if (result?.found && !error) this.#showFindings(result.found);
    }
    if (!firstDraw) announce(failure ? `${submission.name}: ${failure.what} ${failure.paid}` : ended === "settled" ? `${submission.name} is paid` : `${submission.name} is back`);
  }

  async #showFindings(found) {
    const { boxElements, findings, whereItRan } = await import("../models/findings.js");
    setChildren(this.findings, findings(found));
    setText(this.where, `, ${whereItRan(found.runtime)},`);
    const photo = this.picture.querySelector("img");
    if (photo) setChildren(this.picture, h("div", { class: "boxed" }, photo, boxElements(found.boxes)));
  }

  #objectUrl(file) {
    this.#urls.push(URL.createObjectURL(file));
    return this.#urls.at(-1);
  }

  #showPictures({ name, before, result }) {
    if (result?.picture && this.picture.querySelector(".compare")) return; // the user may be dragging the slider
    const after = result?.picture && result.file;
    if (after && before) setChildren(this.picture, compareSlider(this.#objectUrl(before), this.#objectUrl(after), name));
    else if (after || before) setChildren(this.picture, h("img", { src: this.#objectUrl(after || before), alt: name }));
    else setChildren(this.picture);
  }

  // After a passing error the submission can still be resumed, so a second one could be paid beside it.
  #errorContent({ before, ends, error, kernel, name }, { what, paid, advice, cause }) {
    return [
      h("p", { class: "slip-fault" }, `${name || kernel}: ${what}`), h("p", {}, `${paid} ${advice}`),
      h("p", { class: "muted" }, cause && `${cause} `, ledgerLinks((ends ?? []).map(({ task }) => task))),
      error.passing ? h("button", { type: "button", onclick: () => location.reload() }, "Load this page again")
        : before && h("button", { type: "button", onclick: () => this.onRetry(before, kernel) }, "Try this picture again"),
    ];
  }

  // Summarize a submission that has ended and whose result is not stored.
  #endedContent({ beganMs, ended, kernel, name, tasks }) {
    return h("p", {}, `${name || kernel || "own module"}: ${ended}, `, timeElement(beganMs), ". ", ledgerLinks(tasks));
  }

  #receiptContent({ ended, paid, result }) {
    const { cost, executors } = result;
    const price = paid?.settling ? [money(paid.amount + paid.settling), ", of which ", money(paid.amount), " for computing and ", money(paid.settling), " for gas"]
      : !paid && result.maxSettling ? [money(cost), ", plus up to ", money(result.maxSettling), " for gas"] : [money(paid?.amount ?? cost)];
    const servers = [...new Set(executors)].join(", ");
    return [`Computed by server ${servers}`, this.where, " for ", ...price,
      { settled: ", paid. ", refunded: ". The rest was refunded. " }[ended] ?? ". ", ledgerLinks(result.tasks)];
  }

  #resultContent({ local, result }) {
    const saveButton = h("button", { type: "button", class: "primary", onclick: () => download(result.fileName, result.file, result.file.type) }, "Save");
    const preview = result.text && !result.found ? h("pre", { class: "slip-text" }, result.text) : null;
    if (local) return [preview, h("p", {}, `Computed on this device in ${formatDuration(result.tookMs)}. Nothing was sent or paid.`),
      h("div", { class: "slip-actions" }, saveButton)];
    const { checks, code, fix, log, proof, reason = log?.reason, written = [] } = result;
    return [
      code === "OK" ? null : h("p", { class: "slip-fault" }, `The run ended with ${code}${reason ? `: ${reason}` : ""}${fix ? `; ${fix}` : ""}`),
      preview, log?.stderr ? h("pre", { class: "slip-text" }, log.stderr) : null,
      this.receipt,
      h("div", { class: "slip-actions" },
        saveButton,
        written.map(({ path, file }) => h("button", { type: "button", onclick: () => download(path.split("/").at(-1), file, "application/octet-stream") }, `Save ${path}`)),
        h("button", { type: "button", onclick: () => download("proof.json", JSON.stringify(proof, null, 2)) }, "Save the proof")),
      h("details", { class: "slip-checks" },
        h("summary", {}, "Checked here: ", checks.map((name) => [h("span", { class: "tag", "data-kind": "good" }, `✓ ${name}`), " "])),
        h("dl", {}, checks.map((name) => [h("dt", {}, name), h("dd", {}, this.checks[name])])),
        h("p", {}, "Anybody can check the proof again: ", h("code", {}, "edgora verify proof.json"))),
    ];
  }

  dispose() {
    for (const url of this.#urls) URL.revokeObjectURL(url);
  }
}
