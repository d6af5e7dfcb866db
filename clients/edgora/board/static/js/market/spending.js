// Plots of UEs' spending and of settlement gas, from the tasks and batches that the nodes still hold.
// A batch pays `lines` tasks, a set that was fixed at `frozen_ms`. Its `gas` is the gas model's estimate.

import { deviceName } from "../links.js";
import { getFromAllNodes } from "../requests.js";
import { bars, lines } from "../plot.js";
import { weiToGwei } from "./amounts.js";

const INITIAL_TASKS = 2_000;
const REFRESH_TASKS = 200;
const MAX_BARS = 8;
const MAX_LINES = 5;
const INITIAL_BATCHES = 200;
const REFRESH_BATCHES = 20;
const CHARGED_STATES = new Set(["FINAL", "CERTIFIED", "SETTLED"]);
const RESERVED_STATES = new Set(["OPEN", "ASSIGNED", "DONE"]);

export class SpendingPlots {
  #tasks = new Map();
  #batches = new Map();

  constructor(platform) {
    this.platform = platform;
    this.totalsPlot = bars({
      title: "Devices' spending", xLabel: "device", yLabel: "gwei", unit: "gwei", names: [],
      series: [{ name: "charged", values: [] }, { name: "reserved", values: [] }], empty: "No device has offered a task yet. Send a task under Try it.",
      csv: { name: "spending.csv", headings: ["ue", "tasks", "charged_wei", "reserved_wei"],
        rows: () => this.#ueTotals().map(({ ue, tasks, charged, reserved }) => [ue, tasks, charged, reserved]) },
    });
    this.chargesPlot = lines({
      title: `Charged so far, the ${MAX_LINES} largest spenders`, xLabel: "time of the result",
      yLabel: "gwei", unit: "gwei", time: true, series: [], empty: "No task was charged yet. Send a task under Try it.",
      csv: { name: "charges.csv", headings: ["done_ms", "ue", "task", "amount_wei", "settling_wei"],
        rows: () => this.#chargedTasks().map((task) => [task.done_ms, task.offer.ue, task.id, task.amount, task.settling ?? 0]) },
    });
    this.gasPlot = lines({
      title: "Gas of settling, for each task", xLabel: "time of the batch", yLabel: "gas for each task", unit: "gas", time: true, series: [], empty: "No batch was paid yet. Send a task under Try it.",
      csv: { name: "gas.csv", headings: ["batch", "frozen_ms", "state", "lines", "gas_by_model", "gas_used"],
        rows: () => this.#nonEmptyBatches().map((b) => [b.id, b.frozen_ms, b.state, b.lines, b.gas, b.gas_used]) },
    });
    this.elements = [this.totalsPlot.element, this.chargesPlot.element, this.gasPlot.element];
  }

  get tasks() {
    return [...this.#tasks.values()];
  }

  async refresh(signal) {
    const tasks = this.#tasks.size
      ? (await this.platform.get(`/v1/tasks?limit=${REFRESH_TASKS}`, { signal })).items
      : await this.platform.list("/v1/tasks", { maxItems: INITIAL_TASKS, signal });
    // A node lacks the batches that it missed, so query every node.
    const lists = await getFromAllNodes(this.platform, `/v1/batches?limit=${this.#batches.size ? REFRESH_BATCHES : INITIAL_BATCHES}`, signal);
    // Store the data only after both requests are done, so that the CSV is never newer than the plot.
    for (const task of tasks) this.#tasks.set(task.id, task);
    for (const batch of lists.flatMap(({ value }) => value.items)) {
      const cached = this.#batches.get(batch.id);
      const outdated = cached?.state === "SETTLED" && batch.state !== "SETTLED";
      const latest = outdated ? cached : batch;
      this.#batches.set(batch.id, { ...latest, gas_used: batch.gas_used ?? cached?.gas_used ?? null });
    }
  }

  paint() {
    const ues = this.#ueTotals();
    const shown = ues.slice(0, MAX_BARS);
    this.totalsPlot.update({
      title: ues.length > MAX_BARS ? `Devices' spending, the ${MAX_BARS} largest of ${ues.length}` : "Devices' spending", names: shown.map(({ ue }) => deviceName(ue)),
      series: [{ name: "charged", values: shown.map(({ charged }) => weiToGwei(charged)) }, { name: "reserved", values: shown.map(({ reserved }) => weiToGwei(reserved)) }],
    });
    const charges = this.#chargedTasks();
    this.chargesPlot.update({ series: ues.filter(({ charged }) => charged > 0n).slice(0, MAX_LINES).map(({ ue }) => ({ name: deviceName(ue), points: cumulativePoints(charges.filter(({ offer }) => offer.ue === ue)) })) });
    const batches = this.#nonEmptyBatches();
    this.gasPlot.update({
      series: [
        { name: "by the model", points: batches.map((batch) => [batch.frozen_ms, batch.gas / batch.lines]) },
        { name: "by the chain's receipt", points: batches.filter(({ gas_used }) => gas_used !== null).map((batch) => [batch.frozen_ms, batch.gas_used / batch.lines]) },
      ].filter(({ points }) => points.length),
    });
  }

  // Return each UE's totals in wei as BigInt, largest charge first.
  #ueTotals() {
    const totals = new Map();
    for (const { offer, state, amount, settling = 0, maximum } of this.#tasks.values()) {
      if (!totals.has(offer.ue)) totals.set(offer.ue, { ue: offer.ue, tasks: 0, charged: 0n, reserved: 0n });
      const sums = totals.get(offer.ue);
      sums.tasks += 1;
      if (CHARGED_STATES.has(state)) sums.charged += BigInt(amount) + BigInt(settling);
      if (RESERVED_STATES.has(state)) sums.reserved += BigInt(maximum);
    }
    return [...totals.values()].sort((a, b) => {
      if (a.charged !== b.charged) return a.charged > b.charged ? -1 : 1;
      return a.ue < b.ue ? -1 : 1;
    });
  }

  #chargedTasks() {
    return [...this.#tasks.values()].filter(({ state, done_ms }) => CHARGED_STATES.has(state) && done_ms !== null).sort((a, b) => a.done_ms - b.done_ms);
  }

  #nonEmptyBatches() {
    return [...this.#batches.values()].filter(({ lines: count }) => count > 0).sort((a, b) => a.id - b.id);
  }
}

function cumulativePoints(tasks) {
  let sum = 0n;
  return tasks.map(({ done_ms, amount, settling = 0 }) => {
    sum += BigInt(amount) + BigInt(settling);
    return [done_ms, weiToGwei(sum)];
  });
}
