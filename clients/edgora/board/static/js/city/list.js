// The table of the tasks in view: the text equivalent of the animated city map.

import { formatDuration, h, setChildren, setText, taskLink } from "../dom.js";
import { accountLink, serverLink } from "../links.js";
import { END_PHASES, PHASE_BY_NAME } from "./phases.js";

const HEADINGS = ["Task", "State", "Device", "Program", "Sent to", "Run by", "Since", "Why"];
const MAX_ROWS = 60;

export class TaskList {
  #rows = new Map();

  constructor(kernelName) {
    this.kernelName = kernelName;
    this.caption = h("caption", { id: "city-tasks-caption" }, "Tasks in view");
    this.body = h("tbody", {});
    this.element = h("div", { class: "table-frame city-tasks", tabindex: "0", role: "region", "aria-labelledby": "city-tasks-caption" },
      h("table", { id: "city-tasks" }, this.caption, h("thead", {}, h("tr", {}, HEADINGS.map((text) => h("th", { scope: "col" }, text)))), this.body));
  }

  // Show `tasks`, each a {track, pose}: a task's history and its state at time `t`. Its reason for waiting is known
  // only for the present, so it is shown only if `isLive`. Rows are updated in place, to keep the reader's cursor.
  show(tasks, t, isLive) {
    const newestFirst = [...tasks].sort((a, b) => b.track.startsAt - a.track.startsAt);
    const shown = newestFirst.slice(0, MAX_ROWS);
    const ids = new Set(shown.map(({ track }) => track.id));
    for (const [id, row] of this.#rows) {
      if (ids.has(id)) continue;
      row.element.remove();
      this.#rows.delete(id);
    }
    shown.forEach(({ track, pose }, index) => {
      let row = this.#rows.get(track.id);
      if (!row) {
        row = this.#newRow(track);
        this.#rows.set(track.id, row);
      }
      const rowAtIndex = this.body.children[index] ?? null;
      if (rowAtIndex !== row.element) this.body.insertBefore(row.element, rowAtIndex);
      if (row.element.dataset.phase !== pose.phase) {
        row.element.dataset.phase = pose.phase;
        row.state.title = PHASE_BY_NAME[pose.phase].description;
      }
      setText(row.state, pose.phase === "ended" ? track.endState : pose.phase);
      if (row.shownExecutor !== pose.executor) setChildren(row.executor, pose.executor === null ? "" : serverLink(pose.executor));
      row.shownExecutor = pose.executor;
      setText(row.since, END_PHASES.has(pose.phase) ? "" : formatDuration(t - pose.since));
      setText(row.why, isLive && pose.phase !== "paid" ? track.why || PHASE_BY_NAME[pose.phase].description : PHASE_BY_NAME[pose.phase].description);
    });
    const omitted = newestFirst.length - shown.length;
    setText(this.caption, `${newestFirst.length} ${newestFirst.length === 1 ? "task" : "tasks"} in view${omitted > 0 ? `, the newest ${MAX_ROWS} listed` : ""}`);
  }

  #newRow(track) {
    const cells = { state: h("td", {}), executor: h("td", {}), since: h("td", { class: "num" }), why: h("td", { class: "why" }) };
    const element = h("tr", { "data-task": track.id },
      h("td", {}, taskLink(track.id)), cells.state, h("td", {}, accountLink(track.ue)), h("td", {}, this.kernelName(track.kernel)),
      h("td", {}, serverLink(track.source)), cells.executor, cells.since, cells.why);
    return { element, ...cells };
  }
}
