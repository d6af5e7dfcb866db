// The servers view: each server's advert, load, earnings and reputation.

import { append, digest, gwei, h, integer, setText, timeWithUtc } from "../dom.js";
import { Poller } from "../requests.js";
import { bars, lines } from "../plot.js";
import { LiveTable } from "../rows.js";
import { loadHistory } from "../market/load.js";
import { asGwei } from "../market/money.js";

const POLL_MS = 1_500;
const MAX_LINES = 6;

export function mount(root, platform) {
  const view = new ServersView(root, platform);
  const repeat = new Poller(POLL_MS, (signal) => view.refresh(signal));
  return () => repeat.stop();
}

// Return a server's load: its fuel in use, in percent of the smaller of its capacity and its credit (market.md 4).
function loadPercent({ advert, credit, used }) {
  const room = advert ? Math.min(advert.capacity, credit) : 0;
  if (room > 0) return (100 * used) / room;
  return used > 0 ? 100 : 0;
}

function standing({ live, bonded, advert }) {
  if (!bonded) return "not bonded";
  if (live) return "live";
  return advert ? "not live: gets no new work" : "no advert";
}

class ServersView {
  #servers = [];

  constructor(root, platform) {
    this.platform = platform;
    const serverBars = (title, yLabel, unit, series, name, headings, csvRow) => bars({
      title, xLabel: "server", yLabel, unit, whole: yLabel === "tasks", names: [], series: series.map((label) => ({ name: label, values: [] })), empty: "no server is registered yet",
      csv: { name, headings, rows: () => this.#servers.map(csvRow) },
    });
    this.loadPlot = serverBars("Load", "part of its room in use, %", "%", ["load"], "load.csv", ["server", "used_fuel", "credit_fuel", "capacity_fuel", "tasks"], (s) => [s.id, s.used, s.credit, s.advert?.capacity, s.tasks]);
    this.earnedPlot = serverBars("Earned", "gwei for settled tasks", "gwei", ["earned"], "earned.csv", ["server", "earned_wei"], (s) => [s.id, s.earned]);
    this.scorePlot = serverBars("Reputation", "desired time / actual time", "", ["score"], "reputation.csv", ["server", "desired_ms", "actual_ms", "score", "done", "late", "failed", "disputed"], ({ id, reputation: r }) => [id, r.desired_ms, r.actual_ms, r.score, r.done, r.late, r.failed, r.disputed]);
    this.outcomesPlot = serverBars("How tasks ended there", "tasks", "", ["done", "late", "failed", "disputed"], "ends.csv", ["server", "done", "late", "failed", "disputed"], ({ id, reputation: r }) => [id, r.done, r.late, r.failed, r.disputed]);
    this.tasksPlot = lines({ title: "Tasks held, the last five minutes", xLabel: "ledger time", yLabel: "tasks", unit: "", time: true, step: true, whole: true, series: [], empty: "nothing happened yet" });
    this.table = new LiveTable("Servers", [
      "Server", "Standing", { text: "Tasks", class: "num" }, { text: "Load", class: "num" }, { text: "Credit, fuel", class: "num" }, { text: "Ask, gwei/Mfuel", class: "num" }, { text: "Speed, fuel/s", class: "num" },
      { text: "Slots", class: "num" }, { text: "Earned", class: "num" }, { text: "Reputation", class: "num" }, "Advert until", "Address",
    ], { empty: "no server is registered yet", class: "servers" });
    this.note = h("p", { class: "muted" }, "");
    append(root,
      h("div", { class: "view-head" }, h("h1", {}, "Servers"), h("p", { class: "muted" }, "Reputation is desired time over actual time: 1 is exactly as promised, more is quicker; late and false results count as four times the desired time.")),
      this.table.element, this.note,
      h("section", { "aria-label": "Plots" }, h("div", { class: "plots" }, [this.tasksPlot, this.loadPlot, this.earnedPlot, this.scorePlot, this.outcomesPlot].map(({ element }) => element))));
  }

  async refresh(signal) {
    const { items, height, time_ms } = await this.platform.get("/v1/servers", { signal });
    this.#servers = items;
    this.table.show(items.map((server) => {
      const cells = this.#cells(server);
      return { key: server.id, version: JSON.stringify([server, loadPercent(server)]), cells: () => cells, attrs: { "data-server": server.id } };
    }));
    setText(this.note, `As of height ${integer(height)}. Earned: over the settled tasks that the answering node has seen.`);
    const names = items.map(({ id }) => `server ${id}`);
    const updateBars = (plot, values) => plot.update({ names, series: plot.spec.series.map((series, index) => ({ ...series, values: values[index] })) });
    updateBars(this.loadPlot, [items.map(loadPercent)]);
    updateBars(this.earnedPlot, [items.map(({ earned }) => asGwei(earned))]);
    updateBars(this.scorePlot, [items.map(({ reputation }) => reputation.score ?? undefined)]);
    updateBars(this.outcomesPlot, ["done", "late", "failed", "disputed"].map((end) => items.map(({ reputation }) => reputation[end])));
    const load = loadHistory(this.platform.history, items, height, Math.max(time_ms, this.platform.now()));
    const mostActive = load.filter(({ points }) => points.length > 1).sort((a, b) => b.points.length - a.points.length).slice(0, MAX_LINES).sort((a, b) => a.id - b.id);
    this.tasksPlot.update({ series: mostActive.map(({ id, points }) => ({ name: `server ${id}`, points })) });
  }

  #cells(server) {
    const { advert, reputation } = server;
    return [
      `server ${server.id}`, standing(server), server.tasks, `${loadPercent(server).toFixed(1)} %`, integer(server.credit), advert ? integer(advert.ask) : "", advert ? integer(advert.speed) : "", advert?.slots ?? "",
      gwei(server.earned), reputation.score === null ? "no task yet" : reputation.score.toFixed(3), advert ? timeWithUtc(advert.until_ms) : "", digest(server.signer, "address"),
    ];
  }
}
