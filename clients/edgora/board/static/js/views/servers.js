// The servers view: each server's advert, load, earnings and reputation, and the round trips between servers.

import { append, copyableHex, formatCount, formatDuration, formatFinePrice, formatInteger, formatBytes, formatRoundFuel, formatSpeed, h, link, money, setChildren, setText, timeWithUtc } from "../dom.js";
import { serverLink } from "../links.js";
import { Poller } from "../requests.js";
import { bars, lines } from "../plot.js";
import { LiveTable } from "../live-table.js";
import { taskCountHistory } from "../market/task-counts.js";
import { weiToGwei } from "../market/amounts.js";
import { standingOf, statusOf } from "../market/standing.js";
import { coresText, fineAsk, runtimeName } from "../market/terms.js";

const POLL_MS = 1_500;
const MAX_LINES = 6;
const MAX_ROUND_TRIP_MS = 60_000; // no node waits this long for an answer
const OUTCOMES = ["done", "late", "failed", "disputed"]; // the task counters of a server's reputation

export function mount(root, platform) {
  const view = new ServersView(root, platform);
  const poller = new Poller(POLL_MS, (signal) => view.refresh(signal));
  return () => poller.stop();
}

// Return a server's load: its fuel in use, in percent of the smaller of its advertised capacity and its credit, the
// fuel that the market lets it hold at once (market.md 4).
function loadPercent({ advert, credit, used }) {
  const limit = advert ? Math.min(advert.capacity, credit) : 0;
  if (limit > 0) return Math.min(100, (100 * used) / limit);
  return used > 0 ? 100 : 0;
}

// A score weighs only times, so among slow servers one that has lied may have the best.
const lostAuditsTag = ({ disputed }) => disputed > 0 && [" ", link("#/audits", `lost ${formatCount(disputed, "audit")}`, { class: "tag", "data-kind": "bad" })];

// `tasks` counts only a server's own tasks, but those that it repeats for others take up its room too.
const loadCell = (server) => [`${loadPercent(server).toFixed(1)} %`, server.used > 0 && !server.tasks && [h("br"), h("small", { class: "muted" }, "audits and checks")]];

function machineCells(id, { cores, memory_mib: memoryMib, runtimes, limits }) {
  return [
    serverLink(id), coresText(cores), memoryMib ? formatBytes(memoryMib * 2 ** 20) : "not allocated",
    Object.entries(runtimes).map(([name, engine], index) => [index ? ", " : "", h("span", { title: `engine ${engine}` }, runtimeName(name))]),
    formatDuration(limits.run_ms), ...[limits.memory_pages * 65_536, limits.file_bytes, limits.output_bytes, limits.module_bytes].map(formatBytes),
  ];
}

function roundTripText(ms) {
  if (typeof ms !== "number" || !(ms >= 0 && ms <= MAX_ROUND_TRIP_MS)) return "unknown";
  return `${ms.toFixed(ms < 10 ? 1 : 0)} ms`;
}

class ServersView {
  #servers = [];
  #roundTrips = null; // {ids, table}: the table has a column for each server, so it is rebuilt when they change

  constructor(root, platform) {
    this.platform = platform;
    const serverBars = ({ seriesNames, csv: { name, headings, row }, ...spec }) => bars({
      ...spec, xLabel: "server", names: [], series: seriesNames.map((label) => ({ name: label, values: [] })), empty: "All are at zero. Send a task under Try it.",
      csv: { name, headings, rows: () => this.#servers.map(row) },
    });
    this.loadPlot = serverBars({
      title: "Load", yLabel: "part of its capacity in use, %", unit: "%", seriesNames: ["load"],
      csv: { name: "load.csv", headings: ["server", "used_fuel", "credit_fuel", "capacity_fuel", "tasks"],
        row: ({ id, used, credit, advert, tasks }) => [id, used, credit, advert?.capacity, tasks] },
    });
    this.earnedPlot = serverBars({
      title: "Earned", yLabel: "gwei for settled tasks", unit: "gwei", seriesNames: ["earned"],
      csv: { name: "earned.csv", headings: ["server", "earned_wei"], row: ({ id, earned }) => [id, earned] },
    });
    const reputationCsv = (name, fields) => ({ name, headings: ["server", ...fields], row: ({ id, reputation }) => [id, ...fields.map((field) => reputation[field])] });
    this.scorePlot = serverBars({
      title: "Reputation", yLabel: "desired time / actual time", seriesNames: ["score"],
      csv: reputationCsv("reputation.csv", ["desired_ms", "actual_ms", "score", ...OUTCOMES]),
    });
    this.outcomesPlot = serverBars({ title: "How tasks ended there", yLabel: "tasks", whole: true, seriesNames: OUTCOMES, csv: reputationCsv("ends.csv", OUTCOMES) });
    this.tasksPlot = lines({ title: "Tasks held, the last five minutes", xLabel: "ledger time",
      yLabel: "tasks", unit: "", time: true, step: true, whole: true, series: [], empty: "No task in the last five minutes. Send a task under Try it." });
    this.table = new LiveTable("Servers", [
      "Server", "Status", { text: "Tasks", class: "num" }, { text: "Load", class: "num" },
      { text: "Credit", class: "num" }, { text: "Ask, gwei/Mfuel", class: "num" }, { text: "Speed", class: "num" },
      { text: "Slots", class: "num" }, { text: "Earned", class: "num" }, { text: "Reputation", class: "num" }, "Advert until", "Address",
    ], { empty: "no server is registered yet", class: "servers" });
    this.machines = new LiveTable("What the servers run, and their largest task", [
      "Server", { text: "Cores", class: "num" }, { text: "Memory for runs", class: "num" }, "Runtimes",
      ...["Processor time", "Memory", "Files", "Output", "Module"].map((text) => ({ text, class: "num" })),
    ], { empty: "no server has advertised its terms", class: "machines" });
    this.causes = h("ul", { class: "server-causes", "aria-label": "What hinders servers", hidden: true });
    this.distances = h("div", {});
    this.note = h("p", { class: "muted" }, "");
    append(root,
      h("div", { class: "view-head" }, h("h1", {}, "Servers"),
        h("p", { class: "muted" }, "Servers run tasks in a sandbox that counts instructions as fuel. An ask is a server's lowest price. Reputation is desired time over actual time: 1 is exactly as promised, more is quicker; late and false results count as at least four times the desired time.")),
      this.table.element, this.causes, this.note, this.machines.element, this.distances,
      h("section", { "aria-label": "Plots" },
        h("div", { class: "plots" }, [this.tasksPlot, this.loadPlot, this.earnedPlot, this.scorePlot, this.outcomesPlot].map(({ element }) => element))));
  }

  async refresh(signal) {
    const { items, height, time_ms } = await this.platform.get("/v1/servers", { signal });
    this.#servers = items;
    this.table.show(items.map((server) => {
      const cells = this.#cells(server);
      return { key: server.id, version: JSON.stringify([server, loadPercent(server), standingOf(server, this.platform)]), cells: () => cells, attrs: { "data-server": server.id } };
    }));
    this.machines.show(items.filter(({ advert }) => advert?.terms).map(({ id, advert: { terms } }) => (
      { key: id, version: JSON.stringify(terms), cells: () => machineCells(id, terms), attrs: { "data-server": id } })));
    this.#showCauses(items);
    this.#showRoundTrips(items.map(({ id }) => id));
    setText(this.note, `As of height ${formatInteger(height)}. Earned: over the settled tasks that the answering node has seen.`);
    const names = items.map(({ id }) => `server ${id}`);
    const updateBars = (plot, values) => plot.update({ names: values.flat().some(Boolean) ? names : [], series: plot.spec.series.map((series, index) => ({ ...series, values: values[index] })) });
    updateBars(this.loadPlot, [items.map(loadPercent)]);
    updateBars(this.earnedPlot, [items.map(({ earned }) => weiToGwei(earned))]);
    updateBars(this.scorePlot, [items.map(({ reputation }) => reputation.score ?? undefined)]);
    updateBars(this.outcomesPlot, OUTCOMES.map((outcome) => items.map(({ reputation }) => reputation[outcome])));
    if (!this.platform.hasHistory) return;
    const taskCounts = taskCountHistory(this.platform.history, items, height, Math.max(time_ms, this.platform.now()));
    const mostActive = taskCounts.filter(({ points }) => points.length > 1).sort((a, b) => b.points.length - a.points.length).slice(0, MAX_LINES).sort((a, b) => a.id - b.id);
    this.tasksPlot.update({ series: mostActive.map(({ id, points }) => ({ name: `server ${id}`, points })) });
  }

  #showCauses(servers) {
    const lines = servers.map((server) => [server.id, standingOf(server, this.platform).cause]).filter(([, cause]) => cause).map(([id, cause]) => `Server ${id}: ${cause}.`);
    this.causes.hidden = !lines.length;
    if (lines.join("") !== this.causes.textContent) setChildren(this.causes, lines.map((line) => h("li", {}, line)));
  }

  // Each row is what one server says. The page reads only the validators' statuses, so sellers have only a column.
  #showRoundTrips(ids) {
    if (this.#roundTrips?.ids !== ids.join()) {
      const table = new LiveTable("Round trips between servers", ["From", ...ids.map((id) => ({ text: `To server ${id}`, class: "num" }))],
        { empty: "no node answers", class: "round-trips" });
      this.#roundTrips = { ids: ids.join(), table };
      this.distances.replaceChildren(table.element);
    }
    this.#roundTrips.table.show(ids.filter((from) => this.platform.statuses.has(from)).map((from) => {
      const measured = statusOf(from, this.platform)?.round_trips_ms;
      const texts = ids.map((to) => (to === from ? "" : roundTripText(measured?.[to])));
      return { key: from, version: texts.join(), cells: () => [serverLink(from), ...texts], attrs: { "data-from": from } };
    }));
  }

  #cells(server) {
    const { advert, reputation } = server;
    const { label, cause } = standingOf(server, this.platform);
    return [
      serverLink(server.id), { cell: [label, lostAuditsTag(reputation)], title: cause || null }, server.tasks, loadCell(server), { cell: formatRoundFuel(server.credit), title: `${formatInteger(server.credit)} fuel` },
      advert ? formatFinePrice(fineAsk(advert)) : "", advert ? formatSpeed(advert.speed) : "", advert?.slots ?? "",
      money(server.earned), reputation.score === null ? "no task yet" : reputation.score.toFixed(3),
      advert ? timeWithUtc(advert.until_ms) : "", copyableHex(server.signer, "address"),
    ];
  }
}
