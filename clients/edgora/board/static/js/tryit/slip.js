// The card of one submission: its progress and status, then its result and the checks that the result passed.

import { announce, clear, clock, download, gwei, h, link, ms, price, setText, time } from "../dom.js";
import { compareSlider } from "./compare.js";

const STEPS = ["seal", "order", "compute", "check", "pay"];

export class SlipCard {
  #urls = [];
  #shownKey = "";

  // `checks` maps each check's name to its description. `onRetry(file)` puts a slip's file back into the form.
  constructor(slip, checks, onRetry) {
    this.checks = checks;
    this.onRetry = onRetry;
    this.picture = h("div", { class: "slip-picture" });
    this.steps = STEPS.map((step) => h("li", {}, step));
    this.stepList = h("ol", { class: "slip-steps", "aria-label": "How far it is" }, this.steps);
    this.status = h("p", { class: "slip-why" });
    this.outcome = h("div");
    this.historyList = h("ol", { class: "slip-story" });
    this.element = h("article", { class: "slip", "data-slip": slip.id, "aria-label": slip.name || slip.kernel || "own module", tabindex: "-1" },
      this.picture, this.stepList, this.status, this.outcome, this.historyPanel = h("details", { hidden: true }, h("summary", {}, "What happened"), this.historyList));
    this.show(slip);
  }

  show(slip) {
    const { done = 0, story = [], result, ended, error, local, parts, back } = slip;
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
    clear(this.historyList, story.map(({ atMs, sentence }) => h("li", {}, h("time", {}, clock(atMs).slice(0, 8)), " ", sentence)));
    const key = error ? `error ${error.detail}` : result ? `result ${ended}` : slip.before ? "before" : "none";
    if (key === this.#shownKey) return;
    const firstDraw = !this.#shownKey;
    this.#shownKey = key;
    this.#showPictures(slip);
    clear(this.outcome, error ? this.#errorContent(slip) : result ? this.#resultContent(slip) : ended ? this.#endedContent(slip) : null);
    if (!firstDraw) announce(error ? `${slip.name}: ${error.detail}` : ended === "settled" ? `${slip.name} is paid` : `${slip.name} is back`);
  }

  #objectUrl(file) {
    this.#urls.push(URL.createObjectURL(file));
    return this.#urls.at(-1);
  }

  #showPictures({ name, before, result }) {
    if (result?.picture && this.picture.querySelector(".compare")) return; // the user may be dragging the slider
    const after = result?.picture && result.file;
    if (after && before) clear(this.picture, compareSlider(this.#objectUrl(before), this.#objectUrl(after), name));
    else if (after || before) clear(this.picture, h("img", { src: this.#objectUrl(after || before), alt: name }));
    else clear(this.picture);
  }

  #errorContent({ before, error, kernel, name }) {
    return [
      h("p", { class: "slip-fault" }, `${name || kernel}: ${error.detail}`), error.fix ? h("p", {}, error.fix) : null,
      before ? h("button", { type: "button", onclick: () => this.onRetry(before) }, "Try this picture again") : null,
    ];
  }

  // Summarize a submission that has ended and whose result is not stored.
  #endedContent({ beganMs, ended, kernel, name, tasks }) {
    return h("p", {}, `${name || kernel || "own module"}: ${ended}, `, time(beganMs), ". ", tasks.length ? link(`#/task/${tasks[0]}`, "On the ledger") : null);
  }

  #resultContent({ ended, local, result, tasks }) {
    const saveButton = h("button", { type: "button", class: "primary", onclick: () => download(result.fileName, result.file, result.file.type) }, "Save");
    const preview = result.text ? h("pre", { class: "slip-text" }, result.text) : null;
    if (local) return [preview, h("p", {}, `Computed on this device in ${ms(result.tookMs)}. Nothing was sent or paid.`), h("div", { class: "slip-actions" }, saveButton)];
    const { checks, code, cost, executors, log, proof } = result;
    const servers = [...new Set(executors)].join(", ");
    return [
      code === "OK" ? null : h("p", { class: "slip-fault" }, `The run ended with ${code}${log?.reason ? `: ${log.reason}` : ""}`),
      preview, log?.stderr ? h("pre", { class: "slip-text" }, log.stderr) : null,
      h("p", {}, `Computed by server ${servers} for `, h("span", { title: gwei(cost) }, price(cost)), ended === "settled" ? ", paid. " : ". ", link(`#/task/${tasks[0]}`, "On the ledger")),
      h("div", { class: "slip-actions" },
        saveButton,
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
