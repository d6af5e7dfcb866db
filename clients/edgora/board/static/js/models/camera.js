// The open camera: a model answers frame after frame, and the panel shows delay and cost.

import { factList, formatCallCost, formatDuration, formatMoney, h, setChildren, setText } from "../dom.js";
import { errorText } from "../tryit/failure.js";
import { boxElements, findings, whereItRan } from "./findings.js";
import { FrameLoop } from "./frame-loop.js";

const MAX_OPEN_MS = 300_000; // every frame is paid, so a forgotten camera must not run on
const CAMERA_PROBLEMS = {
  NotAllowedError: "The camera is not allowed. Allow it in the browser's settings for this page, or take a picture instead.",
  NotFoundError: "This device has no camera. Choose a picture instead.",
  NotReadableError: "Another program is using the camera.",
};

export class CameraPanel {
  #stream = null;
  #loop = null;
  #timer = 0;
  #isClosed = false;
  #paysGas = false;
  #onVisibilityChange = () => document.hidden && this.close();

  // `task` is "classify" or "detect". With `isPlayMoney`, frames are sent without asking. `onClose` is called once.
  constructor(client, task, isPlayMoney, onClose) {
    Object.assign(this, { client, task, isPlayMoney, onClose });
    this.video = h("video", { playsinline: true, "aria-label": "What the camera sees" });
    this.video.muted = true;
    this.boxes = h("span");
    this.answer = h("div", { class: "camera-answer" });
    this.figures = h("div");
    this.status = h("p", { class: "try-price", role: "status" }, "Opening the camera");
    this.startButton = h("button", { type: "button", class: "primary", hidden: true, onclick: () => this.#start() }, "Start, and pay for each frame");
    this.closeButton = h("button", { type: "button", onclick: () => this.close() }, "Close the camera");
    this.element = h("section", { class: "slip camera", "aria-label": "The open camera" },
      this.view = h("div", { class: "slip-picture" }, h("div", { class: "boxed" }, this.video, this.boxes)),
      this.answer, this.figures, h("div", { class: "try-go" }, this.status, this.startButton, this.closeButton));
    document.addEventListener("visibilitychange", this.#onVisibilityChange);
    this.#open().catch((error) => this.#fail(error));
  }

  async #open() {
    this.#stream = await navigator.mediaDevices.getUserMedia({ video: { facingMode: "environment" } });
    if (this.#isClosed) return this.#release();
    this.#stream.getVideoTracks()[0].addEventListener("ended", () => this.close());
    this.video.srcObject = this.#stream;
    await this.video.play();
    this.element.scrollIntoView();
    this.#paysGas = (await this.client.ready).paysGas;
    this.card = await this.client.openModel(this.task, (sentence) => setText(this.status, sentence));
    if (this.#isClosed) return;
    const { maximum, runtime, missing } = await this.client.call("quote", { model: this.task, pixels: this.#grab() });
    if (this.#isClosed) return;
    if (missing) throw new Error(`A frame may cost ${formatMoney(maximum)}; your key lacks ${formatMoney(missing)}`);
    setText(this.status, `${this.card.title}, ${whereItRan(runtime)}. At most ${formatMoney(maximum)}${this.isPlayMoney ? " of play money" : ""} a frame.`);
    if (this.isPlayMoney) this.#start();
    else this.startButton.hidden = false;
  }

  // Return the camera's picture, no larger than the model needs it.
  #grab() {
    const { videoWidth, videoHeight } = this.video;
    const scale = Math.min(1, this.card.picture.shorter / Math.min(videoWidth, videoHeight));
    this.context ??= h("canvas").getContext("2d", { willReadFrequently: true });
    const [width, height] = [videoWidth, videoHeight].map((side) => Math.round(side * scale));
    Object.assign(this.context.canvas, { width, height });
    this.context.imageSmoothingQuality = "high";
    this.context.drawImage(this.video, 0, 0, width, height);
    return this.context.getImageData(0, 0, width, height);
  }

  #start() {
    this.startButton.hidden = true;
    this.#timer = setTimeout(() => this.close(), MAX_OPEN_MS);
    this.#loop = new FrameLoop({
      now: () => performance.now(),
      send: () => this.client.call("sendFrame", this.#grab()),
      onAnswer: (result) => {
        this.last = result;
        setChildren(this.boxes, boxElements(result.boxes));
        setChildren(this.answer, findings(result));
      },
      onChange: () => this.#showFigures(),
      onError: (error) => this.#fail(error),
    });
    const nextFrame = this.video.requestVideoFrameCallback?.bind(this.video) ?? requestAnimationFrame;
    const onFrame = () => {
      if (this.#isClosed) return;
      this.#loop.offer();
      nextFrame(onFrame);
    };
    onFrame();
  }

  #showFigures() {
    const { answered, dropped, late, spent, delayMs } = this.#loop;
    setChildren(this.figures, factList([
      ["Delay", formatDuration(delayMs)], ["Cost of a frame", formatCallCost(this.last?.cost, this.#paysGas)], ["Cost so far", formatCallCost(spent, this.#paysGas)],
      ["Answered", answered], ["Dropped", `${dropped + late}${late ? `, ${late} of them after sending` : ""}`],
    ]));
  }

  #fail(error) {
    if (this.#isClosed) return;
    this.close();
    this.#showFault(error);
  }

  #showFault(error) {
    this.status.classList.add("try-fault");
    setText(this.status, CAMERA_PROBLEMS[error.name] ?? errorText(error));
  }

  #release() {
    for (const track of this.#stream?.getTracks() ?? []) track.stop();
  }

  // Stop the camera and the paying. The figures stay on display.
  close() {
    if (this.#isClosed) return;
    this.#isClosed = true;
    clearTimeout(this.#timer);
    document.removeEventListener("visibilitychange", this.#onVisibilityChange);
    this.#loop?.stop();
    this.client.call("closeCamera").catch((error) => this.#showFault(error));
    this.#release();
    this.view.remove();
    this.startButton.hidden = this.closeButton.hidden = true;
    setText(this.status, "The camera is closed.");
    this.onClose();
  }
}
