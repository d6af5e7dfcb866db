// The picture with which the ledger view opens: PBFT's phases for the newest block that has a task.

import { h, setChildren } from "../dom.js";
import { sendOne } from "../explorer/pages.js";
import { blockLink } from "../links.js";
import { drawPhases, fetchPhases } from "./phases.js";

export class NewestAgreement {
  element = h("div", { class: "newest-agreement" });
  #shownKey = "";

  constructor(platform) {
    this.platform = platform;
  }

  async refresh(signal) {
    const get = (path) => this.platform.get(path, { signal });
    const [task] = (await get("/v1/tasks?limit=1")).items;
    const height = task && (await get(`/v1/tx/${task.tx_hash}`)).height;
    if (height === null) return; // this node has skipped that block, and is fetching it
    const record = task && await fetchPhases(this.platform, height, signal);
    const key = JSON.stringify([height, record]);
    const isBeingRead = this.element.querySelector("details[open], :focus-visible");
    if (key === this.#shownKey || isBeingRead) return;
    this.#shownKey = key;
    setChildren(this.element, task ? [h("h2", {}, "How they agreed on ", blockLink(height), ", the newest with a task"), drawPhases(record, height)]
      : h("p", { class: "muted" }, "PBFT's phases are drawn here once a block has a task. ", sendOne(), "."));
  }
}
