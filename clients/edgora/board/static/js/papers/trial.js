// Lets a visitor have a decision's instance solved by other solvers, and shows their values and times side by side.

import { announce, capitalize, formatDuration, h, setChildren, setText, table } from "../dom.js";
import { problemText } from "../explorer/pages.js";
import { Problem } from "../platform.js";
import { formatNumber } from "../plot-formats.js";
import { drawDecision } from "./picture.js";
import { solverName } from "./texts.js";

const BUSY_STATUSES = new Set([429, 502, 503, 504]);
const HELD = "The page stays on this decision while you compare. Nothing has changed on the ledger.";
const formatValue = (value) => (Number.isFinite(value) ? formatNumber(value) : "none");
const formatTime = (ms) => (!Number.isFinite(ms) ? "not timed" : ms < 1 ? "under 1 ms" : formatDuration(ms));

function verdict({ value, is_lower_better }, other) {
  if (value === null || other === null) return "";
  if (formatValue(value) === formatValue(other)) return "the same";
  return `${other < value === is_lower_better ? "better" : "worse"} by ${formatNumber(Number(Math.abs(other - value).toPrecision(3)))}`;
}

async function solve(decision, solver, signal) {
  const response = await fetch("allocator/decisions/solve", { method: "POST", body: JSON.stringify({ decision, solver }), signal });
  if (response.status === 401) throw new Error("this allocator demands a token, and the board holds none");
  if (BUSY_STATUSES.has(response.status)) throw new Error("the allocator gave no answer. It may be busy or stopped, so try again in a moment");
  const body = await response.json();
  if (!response.ok) throw new Problem(response.status, body);
  return body;
}

export class Trial {
  isHeld = false; // while a visitor compares, no newer decision takes this one's place
  #answers = new Map();
  #times = new Map(); // of the live solvers that were not timed, from a run on the same instance
  #request = null;

  // `onRelease` is called when the visitor returns to the newest decision. A comparison that `place` has kept is held
  // again, and the caller shows its `decision`.
  constructor(hasAllocator, servers, place, onRelease) {
    this.hasAllocator = hasAllocator;
    this.servers = servers;
    const kept = place.keep("trial", () => this.isHeld && [this.decision, [...this.#answers], [...this.#times]]);
    if (kept) [this.isHeld, this.decision, this.#answers, this.#times] = [true, kept[0], new Map(kept[1]), new Map(kept[2])];
    this.select = h("select", { id: "solver" });
    this.release = h("button", { type: "button", hidden: !this.isHeld, onclick: () => { this.stop(); onRelease(); this.select.focus(); } }, "Back to live");
    this.form = h("form", { class: "filters", "aria-label": "Try another solver", onsubmit: (event) => { event.preventDefault(); this.#run(); } },
      h("div", {}, h("label", { for: "solver" }, "Another solver"), this.select), h("button", { class: "primary" }, "Solve this instance"), this.release);
    [this.values, this.status, this.picture] = [h("div", {}), h("p", { class: "muted", role: "status" }), h("div", {})];
    this.element = h("div", {}, this.form, this.values, this.status, this.picture);
  }

  show(decision) {
    this.decision = decision;
    if (decision.instance && !this.select.length) setChildren(this.select, decision.instance.solvers.map((name) => h("option", { value: name, selected: name === this.#newestSolver }, solverName(name, decision.paper))));
    this.form.hidden = !this.hasAllocator || !decision.instance;
    setText(this.status, !this.hasAllocator ? "To try other solvers, open a board that knows an allocator: edgora board --allocator URL."
      : this.isHeld ? HELD : decision.instance ? "Trying a solver changes nothing on the ledger." : "This instance was not kept, so no other solver can try it.");
    this.#paint();
  }

  stop() {
    this.#request?.abort();
    this.#answers.clear();
    this.#times.clear();
    this.isHeld = false;
    this.release.hidden = true;
    setChildren(this.picture);
  }

  get #newestSolver() {
    return [...this.#answers.keys()].at(-1);
  }

  async #run() {
    this.#request?.abort();
    const { signal } = this.#request = new AbortController();
    const solver = this.select.value;
    this.isHeld = true;
    this.release.hidden = false;
    setText(this.status, `Solving with ${solverName(solver, this.decision.paper)}. The first try also starts the solvers, which takes some seconds.`);
    try {
      const answer = await solve(this.decision, solver, signal);
      this.#answers.delete(solver);
      this.#answers.set(solver, answer);
      this.#paint();
      setText(this.status, HELD);
      this.values.scrollIntoView({ block: "nearest" });
      announce(`${solverName(solver, this.decision.paper)}: ${formatValue(answer.value)}`);
      const { algorithm, baseline, solver_ms, instance } = this.decision;
      for (const policy of [baseline, solver_ms === null ? algorithm : null]) {
        const name = policy?.replace(/^[\w-]+:/, "");
        if (instance.solvers.includes(name) && !this.#times.has(policy)) {
          this.#times.set(policy, await solve(this.decision, name, signal).then((again) => again.solver_ms, () => signal.throwIfAborted()));
          this.#paint();
        }
      }
    } catch (error) {
      if (!signal.aborted) setText(this.status, problemText(error));
    }
  }

  #paint() {
    const { decision } = this;
    const row = (policy, role, value, ms, compared = verdict(decision, value)) => [
      [solverName(policy, decision.paper), " ", h("small", { class: "muted" }, role)], formatValue(value), formatTime(ms ?? this.#times.get(policy)), compared];
    setChildren(this.values, table(`${capitalize(decision.measure)}; ${decision.is_lower_better ? "less" : "more"} is better`,
      ["Solver", { text: "Value", class: "num" }, { text: "Time", class: "num" }, "Compared"], [
        row(decision.algorithm, "decided", decision.value, decision.solver_ms, ""),
        ...(decision.baseline ? [row(decision.baseline, "baseline", decision.baseline_value, null)] : []),
        ...[...this.#answers].map(([solver, { value, solver_ms }]) => row(solver, "your try", value, solver_ms)),
      ], { class: "trial" }));
    const solver = this.#newestSolver;
    setChildren(this.picture, solver && [h("h3", {}, `Your try: ${solverName(solver, decision.paper)}`), drawDecision(this.#answers.get(solver), this.servers)]);
  }
}
