// The form on which a visitor chooses a file, a kernel and its options, sees the price, and submits the task.

import { copyableCommand, formatMoney, h, money, setChildren, setText } from "../dom.js";
import { modelCommand, optionError, resultName, submitCommand } from "./command.js";
import { errorText } from "./failure.js";

const OWN_MODULE = "own"; // the kernel option for the visitor's own WASM module
// The ready models, by task. A model is offered like a kernel, and takes a picture or "texts".
const MODELS = {
  classify: { title: "What is this?", file: "picture" },
  detect: { title: "What is where?", file: "picture" },
  embed: { title: "Which texts are alike?", file: "texts" },
};
const QUICK_PIXELS = 1_280 * 960; // of a "quick" picture: one task of a few seconds
const DEBOUNCE_MS = 250; // debounce delay between the last change and the quote
const RETRY_MS = 2_000; // retry delay after a transient failure

export class TaskForm {
  #file = null;
  #quickSize = null; // {width, height}, if the picture is larger
  #revision = 0; // counts changes of the form, so that an outdated quote is dropped
  #quoteTimer = 0;
  #missingWei = 0n;
  #camera = null;

  // `client` calls worker.js, `account` is the AccountPanel, and `onSent` is called with the id of each submission.
  constructor(platform, client, account, onSent) {
    Object.assign(this, { platform, client, account, onSent });
    const priority = (name) => ["blur", "sobel"].indexOf(name); // sobel comes first, then blur, then the rest
    this.kernels = [...platform.config.kernels].sort((a, b) => priority(b.name) - priority(a.name));
    const models = (platform.config.models ?? []).map(({ task, title, licence, featured }) =>
      ({ ...MODELS[task], name: task, model: task, summary: licence ? `${title}, licence ${licence}` : title, options: [], featured }));
    this.kernels = [...models.filter(({ featured }) => featured), ...this.kernels, ...models.filter(({ featured }) => !featured)];
    this.kernelSelect = h("select", { id: "try-kernel", onchange: () => this.#onKernelChange() },
      this.kernels.map(({ name, title }) => h("option", { value: name }, title)), h("option", { value: OWN_MODULE }, "Your own WASM module"));
    const onPick = (event) => this.setFile(event.target.files[0]);
    this.cameraInput = h("input", { type: "file", id: "try-camera", accept: "image/*", capture: "environment", onchange: onPick });
    this.fileInput = h("input", { type: "file", id: "try-file", onchange: onPick });
    this.inputLabel = h("label", { for: "try-file", class: "button" });
    this.pickers = h("div", { class: "drop" },
      this.cameraButton = h("span", { class: "pick pick-camera" }, this.cameraInput, h("label", { for: "try-camera", class: "button primary" }, "Take a picture")),
      h("span", { class: "pick" }, this.fileInput, this.inputLabel),
      this.liveButton = h("button", { type: "button", class: "pick-live", onclick: () => this.#openCamera() }, "Hold the camera open"), h("p", { class: "muted pick-drop" }, "or drop it here"));
    this.cameraPlace = h("div", { class: "try-live" });
    this.preview = h("img", { alt: "the picture that you chose" });
    this.chosenFigure = h("figure", { class: "chosen", hidden: true }, this.preview,
      h("figcaption", {}, this.caption = h("span"), " ", h("button", { type: "button", class: "quiet", onclick: () => this.setFile(null) }, "another one")));
    this.sizeSelect = h("select", { id: "try-size", onchange: () => this.#onChange() });
    this.placeSelect = h("select", { id: "try-place", onchange: () => this.#onChange() },
      h("option", { value: "server" }, "A server, paid and proven"),
      h("option", { value: "here" }, "This device"), h("option", { value: "advised" }, "Whichever is quicker"));
    this.optionFields = h("div", { class: "try-options" });
    this.priceLine = h("p", { class: "try-price", role: "status" });
    this.submitButton = h("button", { class: "primary", disabled: true }, "Compute it");
    this.depositButton = h("button", { type: "button", class: "primary", hidden: true, onclick: () => this.#deposit() }, "Deposit from a wallet");
    this.terminal = h("div", {}, this.commandTitle = h("p"), this.commandBox = h("div"));
    this.advanced = h("details", { class: "try-more", hidden: true }, h("summary", {}, "More"),
      h("div", { class: "try-fields" }, this.placeField = field("Computed by", this.placeSelect)), this.terminal);
    this.element = h("form", { class: "try-form", tabindex: "-1", onsubmit: (event) => this.#send(event) },
      this.cameraPlace, this.pickers, this.chosenFigure,
      h("div", { class: "try-fields" }, field("What to do", this.kernelSelect, this.modelNote = h("span")), this.optionFields),
      this.submitRow = h("div", { class: "try-go", hidden: true }, this.sizeField = field("Size in pixels", this.sizeSelect), this.priceLine, this.depositButton, this.submitButton), this.advanced,
      platform.config.models_fix ? h("details", { class: "try-models-fix" }, h("summary", {}, "Get ready models for photos and texts"),
        h("p", {}, "This board cannot offer them all yet. Its operator gets them with this step, which keeps the ledger. Then load the page again."),
        h("p", {}, h("code", {}, platform.config.models_fix))) : null);
    this.#onKernelChange();
  }

  // A kernel's `file` says what input it takes, such as "picture", "json" or "nothing". An own module takes "any".
  get #selectedKernel() {
    return this.kernels.find(({ name }) => name === this.kernelSelect.value) ?? { name: "", file: "any", options: [] };
  }

  #onKernelChange() {
    const { file, options, summary, model } = this.#selectedKernel;
    this.#camera?.close();
    setChildren(this.cameraPlace);
    const takesPicture = file === "picture";
    this.cameraButton.hidden = !takesPicture;
    this.liveButton.hidden = !(model && takesPicture && navigator.mediaDevices);
    this.placeField.hidden = Boolean(model);
    setText(this.modelNote, model ? summary : "");
    this.fileInput.accept = takesPicture ? "image/*" : file === "json" ? ".json,application/json" : "";
    setText(this.inputLabel, takesPicture ? "Choose a picture" : file === "any" ? "Choose its input" : "Choose a file");
    const textInput = (name, attrs) => h("input", { type: "text", id: `try-${name}`, name, oninput: () => this.#onChange(), ...attrs });
    setChildren(this.optionFields,
      file !== "any" ? null : [
        field("Module", h("input", { type: "file", id: "try-module", name: "module", accept: ".wasm", onchange: () => this.#onChange() })),
        field("Arguments", textInput("words", { autocomplete: "off" })),
        field("Most fuel to pay for", textInput("fuel", { inputmode: "numeric", placeholder: "as it needs" })),
      ],
      file !== "texts" ? null : field("Texts, one on each line", h("textarea", { id: "try-texts", name: "texts", rows: 5, oninput: () => this.#onChange() }), "Each is compared with the first."),
      options.map(({ name, meaning, default: defaultValue }) => field(name, textInput(name, { inputmode: "numeric", placeholder: defaultValue ?? "as it fits" }), meaning)));
    this.kernelSelect.title = summary ?? "";
    if (takesPicture && this.#file && !this.#file.type.startsWith("image/")) this.#file = null;
    this.setFile(this.#file);
  }

  async #openCamera() {
    this.pickers.hidden = true;
    const { model } = this.#selectedKernel;
    const { CameraPanel } = await import("../models/camera.js");
    if (!this.element.isConnected || model !== this.#selectedKernel.model) return;
    this.#camera = new CameraPanel(this.client, model, this.platform.config.development, () => {
      this.pickers.hidden = false;
      this.account.refresh();
    });
    setChildren(this.cameraPlace, this.#camera.element);
  }

  // Use a picked or dropped file as the input. null clears the input.
  async setFile(file) {
    this.#camera?.close();
    this.#file = file ?? null;
    this.cameraInput.value = this.fileInput.value = "";
    URL.revokeObjectURL(this.preview.src);
    this.preview.removeAttribute("src");
    const { file: kind } = this.#selectedKernel;
    const takesNoFile = kind === "nothing" || kind === "texts";
    this.pickers.hidden = Boolean(file) || takesNoFile;
    this.chosenFigure.hidden = !file || takesNoFile;
    this.sizeField.hidden = true;
    this.#quickSize = null;
    setText(this.caption, file?.name ?? "");
    this.preview.hidden = kind !== "picture";
    if (file && kind === "picture") {
      this.preview.src = URL.createObjectURL(file);
      await this.preview.decode().catch(() => {}); // the quote reports an unreadable picture
      if (file !== this.#file) return;
      this.#offerSizes(this.preview.naturalWidth, this.preview.naturalHeight);
    }
    this.#onChange();
  }

  // Put an earlier submission's picture and kernel back, and bring the form into view.
  async refill(file, kernel) {
    this.#file = file;
    if (this.kernelSelect.value !== kernel && this.kernels.some(({ name }) => name === kernel)) {
      this.kernelSelect.value = kernel;
      this.#onKernelChange();
    }
    await this.setFile(file);
    this.element.focus({ preventScroll: true });
    this.element.scrollIntoView();
  }

  #offerSizes(width, height) {
    const scale = Math.sqrt(QUICK_PIXELS / (width * height));
    if (scale >= 1) return;
    const quick = this.#quickSize = { width: Math.max(1, Math.round(width * scale)), height: Math.max(1, Math.round(height * scale)) };
    setChildren(this.sizeSelect, h("option", { value: "quick" }, `${quick.width} x ${quick.height}, made smaller to be quick`), h("option", { value: "" }, `${width} x ${height}, as it is`));
    this.sizeField.hidden = false;
  }

  // Return the form's content as a job for the worker, or null if a file is still missing. Throw on an invalid option.
  #readJob() {
    const { file: kind, name, options, model } = this.#selectedKernel;
    const file = kind === "nothing" || kind === "texts" ? null : this.#file;
    const value = (field) => this.optionFields.querySelector(`[name="${field}"]`).value.trim();
    const job = { kernel: name, file, name: file?.name ?? "", picture: kind === "picture",
      size: this.sizeSelect.value ? this.#quickSize : null, place: kind === "any" ? "server" : this.placeSelect.value };
    if (model) {
      const texts = kind === "texts" ? value("texts").split("\n").map((line) => line.trim()).filter(Boolean) : undefined;
      return file || texts?.length ? { ...job, model, texts, name: file?.name ?? "texts", place: "advised" } : null;
    }
    if (kind === "any") {
      const [module] = this.optionFields.querySelector("[name=module]").files;
      const problem = optionError({ name: "fuel", least: 1, most: null }, value("fuel"));
      if (problem) throw new Error(problem);
      return module ? { ...job, module, name: module.name, args: value("words"), fuelLimit: value("fuel") ? Number(value("fuel")) : undefined } : null;
    }
    const args = {};
    for (const option of options) {
      const text = value(option.name);
      const problem = optionError(option, text);
      if (problem) throw new Error(problem);
      if (text) args[option.name] = BigInt(text);
    }
    return kind === "nothing" || file ? { ...job, args } : null;
  }

  #onChange() {
    this.#revision += 1;
    this.submitButton.disabled = true;
    setText(this.priceLine, "");
    clearTimeout(this.#quoteTimer);
    this.#quoteTimer = setTimeout(() => this.#showQuote(this.#revision), DEBOUNCE_MS);
  }

  async #showQuote(revision) {
    this.priceLine.classList.remove("try-fault");
    try {
      const job = this.#readJob();
      this.submitRow.hidden = !job;
      this.advanced.hidden = !job || Boolean(job.module);
      if (!job) return;
      setText(this.commandTitle, job.size ? `In a terminal, which sends the picture as it is, not with ${job.size.width} x ${job.size.height} pixels:` : "The same in a terminal:");
      if (!job.module) setChildren(this.commandBox, copyableCommand(this.#commandLine(job)));
      setText(this.priceLine, "Asking for the price");
      await this.client.ready;
      if (job.model) await this.client.openModel(job.model, (sentence) => revision === this.#revision && setText(this.priceLine, sentence));
      if (revision !== this.#revision) return; // `send` submits what was quoted last
      // `here`: this device computes. `why` explains an advised place. `missing` is the wei that the deposit lacks.
      const { here, why, maximum, checking, settling, expectedMs, limits, missing = 0n } = await this.client.call("quote", job);
      if (revision !== this.#revision) return;
      this.#missingWei = missing;
      this.depositButton.hidden = !missing;
      this.submitButton.hidden = Boolean(missing);
      if (missing) return setText(this.priceLine, `This may cost ${formatMoney(maximum)}; your key lacks ${formatMoney(missing)}.`);
      this.submitButton.disabled = false;
      if (here) return setText(this.priceLine, why || "Free, and nothing is sent.");
      const moneyNote = this.platform.config.development ? " of play money" : "";
      const gasNote = settling ? [", ", money(settling), " of that for gas"] : [];
      const checkNote = checking ? [", ", money(checking), " of that for checking"] : [];
      const timeNote = job.model ? "" : `, and ${Math.ceil(limits?.seconds ?? expectedMs / 1000)} s of computing, usually far less`;
      setChildren(this.priceLine, "At most ", money(maximum), moneyNote, ...checkNote, ...gasNote, `${timeNote}. Nothing is sent yet. ${why}`);
    } catch (error) {
      if (revision !== this.#revision) return;
      this.submitRow.hidden = false;
      this.priceLine.classList.add("try-fault");
      // The form has no option `truncate`, which the client's fix names.
      const fix = error.passing ? "nothing is sent or paid, and this page keeps asking for the price" : error.field === "truncate" ? "shorten it" : error.fix;
      setText(this.priceLine, errorText({ message: error.message, fix }));
      if (error.passing) this.#quoteTimer = setTimeout(() => this.#showQuote(revision), RETRY_MS);
    }
  }

  // Deposit ten times the missing amount, because each deposit costs a fee.
  async #deposit() {
    this.depositButton.disabled = true;
    if (await this.account.deposit(10n * this.#missingWei)) this.#onChange();
    this.depositButton.disabled = false;
  }

  #commandLine({ name, args, model, texts }) {
    const nodes = this.platform.config.nodes.map(({ url }) => url);
    if (model) return modelCommand({ task: model, path: name, texts, nodes });
    return submitCommand({ kernel: this.#selectedKernel, path: name, options: args, nodes, out: resultName(this.#selectedKernel, name) });
  }

  async #send(event) {
    event.preventDefault();
    this.submitButton.disabled = true;
    const id = await this.client.call("send"); // sends the job that was quoted last
    this.setFile(null);
    this.onSent(id);
  }

  dispose() {
    this.#camera?.close();
    clearTimeout(this.#quoteTimer);
    URL.revokeObjectURL(this.preview.src);
  }
}

const field = (label, input, note) => h("div", { class: "field" }, h("label", { for: input.id }, label), input, note ? h("small", { class: "muted" }, note) : null);
