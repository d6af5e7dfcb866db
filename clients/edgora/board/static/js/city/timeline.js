// The time that the city view shows: live, or any instant of the last five minutes.
//
// Live mode runs DELAY_MS behind the nodes' clock. The events of a block arrive all at once and slightly late. With a
// constant delay, each task is drawn in the right place and never jumps back.

import { announce, append, formatClock, formatDuration, formatUtc, h, isUtc, setText } from "../dom.js";

const DELAY_MS = 1_200;
const SPAN_MS = 5 * 60_000;

export class Timeline {
  #pausedAt = null; // null: live

  constructor(platform, place, { nearestChange, onMove }) {
    this.platform = platform;
    this.nearestChange = nearestChange; // (t, direction) -> instant or null
    this.onMove = onMove; // called after a pause, jump or resume
    this.#pausedAt = place.keep("pausedAt", () => this.#pausedAt) ?? null;
    this.#build();
    this.#showMode();
  }

  get isLive() {
    return this.#pausedAt === null;
  }

  get liveTime() {
    return this.platform.now() - DELAY_MS;
  }

  shownTime() {
    if (this.#pausedAt === null) return this.liveTime;
    return Math.max(this.#pausedAt, this.liveTime - SPAN_MS); // older data is dropped
  }

  pause() {
    this.#seek(this.shownTime());
    announce(`paused at ${formatClock(this.shownTime())}`);
  }

  resume() {
    this.#pausedAt = null;
    this.#showMove();
    announce("live");
  }

  step(deltaMs) {
    this.#seek(this.shownTime() + deltaMs);
    announce(formatClock(this.shownTime()));
  }

  // Jump to the previous (`direction` -1) or next (+1) phase change of any task.
  jumpToChange(direction) {
    const from = this.shownTime();
    const target = this.nearestChange(from, direction);
    if (target === null || target > this.liveTime) {
      this.#seek(from);
      announce(direction < 0 ? "nothing before this in the last five minutes" : "nothing after this yet");
      return;
    }
    this.#seek(target);
    announce(formatClock(target));
  }

  // Handle a key press. Return true if the key is one of the timeline's shortcuts. Keys that page stay the browser's.
  handleKey(event) {
    const handler = {
      " ": () => (this.isLive ? this.pause() : this.resume()),
      ArrowLeft: () => (event.shiftKey ? this.jumpToChange(-1) : this.step(-1_000)),
      ArrowRight: () => (event.shiftKey ? this.jumpToChange(1) : this.step(1_000)),
      End: this.isLive ? undefined : () => this.resume(),
    }[event.key];
    handler?.();
    return handler !== undefined;
  }

  // Update the slider and the clocks. The view calls this periodically, because they change without user input.
  tick() {
    const at = this.shownTime();
    const lagMs = this.liveTime - at;
    this.slider.value = String(Math.round((SPAN_MS - lagMs) / 100) / 10);
    const lagText = this.isLive ? "live" : `${formatDuration(lagMs)} ago`;
    this.slider.setAttribute("aria-valuetext", `${formatClock(at)}, ${lagText}`);
    // Both clocks show tenths of a second. The ledger's is in UTC, so a viewer in UTC needs no local one.
    setText(this.localTime, isUtc(at) ? "" : formatClock(at).slice(0, 10));
    setText(this.ledgerTime, formatUtc(at).replace(/\.(\d)\d\d UTC$/, ".$1 UTC"));
    setText(this.lagLabel, lagText);
  }

  #seek(at) {
    this.#pausedAt = Math.min(this.liveTime, Math.max(this.liveTime - SPAN_MS, at));
    this.#showMove();
  }

  #showMode() {
    setText(this.pauseButton, this.isLive ? "Pause" : "Resume live");
    this.element.dataset.live = String(this.isLive);
  }

  #showMove() {
    this.#showMode();
    this.tick();
    this.onMove();
  }

  #build() {
    const button = (text, label, onclick) => h("button", { type: "button", "aria-label": label, onclick }, text);
    this.pauseButton = h("button", { type: "button", class: "primary city-toggle", onclick: () => (this.isLive ? this.pause() : this.resume()) });
    this.slider = h("input", {
      type: "range", min: 0, max: SPAN_MS / 1000, step: 0.1, value: SPAN_MS / 1000, id: "city-slider",
      oninput: () => this.#seek(this.liveTime - SPAN_MS + Number(this.slider.value) * 1000),
    });
    this.localTime = h("b", { id: "city-at" }, "");
    this.ledgerTime = h("span", { class: "muted", id: "city-at-ledger" }, "");
    this.lagLabel = h("span", { class: "tag", id: "city-behind" }, "live");
    this.element = h("div", { class: "city-time", role: "group", "aria-label": "Time shown" });
    append(this.element,
      h("div", { class: "city-buttons" }, this.pauseButton, button("-10 s", null, () => this.step(-10_000)),
        button("Previous", "back to the previous change", () => this.jumpToChange(-1)),
        button("Next", "on to the next change", () => this.jumpToChange(1)), button("+10 s", null, () => this.step(10_000))),
      h("label", { class: "city-slide" }, h("span", { class: "visually-hidden" }, "instant within the last five minutes"), this.slider),
      h("p", { class: "city-clock" }, this.lagLabel, " ", this.localTime, " ", this.ledgerTime));
  }
}
