// The list of the papers, and the page of one: its question, its newest decision, and its measure over time.

import { append, capitalize, copyableCommand, h, link, setChildren, timeElement } from "../dom.js";
import { pageHead, showRecord, stopAll } from "../explorer/pages.js";
import { roundLink } from "../links.js";
import { drawDecision } from "../papers/picture.js";
import { KINDS, knownPapers, NOTES, PAPERS, solverName } from "../papers/texts.js";
import { formatValue, Trial } from "../papers/trial.js";
import { lines } from "../plot.js";
import { Poller } from "../requests.js";

const POLL_MS = 2_000;
const PLOTTED = 100;
const CONTESTS = new Map([[true, " It is the newest round in which tasks competed for a server."], [false, " In no recent round did tasks compete for a server."]]);

export const mount = (root, platform, params) => (params.route === "paper" ? mountPaper : mountPapers)(root, platform, params);

function mountPapers(root, platform) {
  append(root, pageHead("Papers", "Five papers each simulate a part of a market for edge computing. Here their algorithms can decide about real tasks."));
  const known = knownPapers(platform.config.papers);
  return stopAll(showRecord(root, platform, "/v1/papers", ({ items }) => {
    const decisions = new Map(items.map(({ name, newest }) => [name, newest]));
    return h("div", { class: "cards paper-cards" }, [...new Set([...known.keys(), ...decisions.keys()])].map((name) => {
      const [about, newest] = [known.get(name), decisions.get(name)];
      return h("div", { class: "panel" }, h("h2", {}, link(`#/paper/${name}`, titleOf(name))), h("p", {}, about?.question),
        h("p", { class: "muted" }, newest ? `Newest ${newest.measure}: ${formatValue(newest.value)} by ${solverName(newest.algorithm, name)}, and ${formatValue(newest.baseline_value)} by the baseline.`
          : "This node knows no decision yet."));
    }));
  }));
}

const titleOf = (name) => (PAPERS.has(name) ? `${name}: ${PAPERS.get(name).title}` : name);

function mountPaper(root, platform, { id: name, query }) {
  const about = knownPapers(platform.config.papers).get(name);
  const servers = platform.config.nodes.map(({ index }) => index);
  const [waiting, picture, history] = [h("div", {}, h("p", {}, "Asking the node.")), h("div", {}), h("div", {})];
  let [newest, plot, seenKey] = [null, null, ""];
  const showNewest = () => {
    const number = newest.kind === "round" ? roundLink(newest.number) : `${KINDS.get(newest.kind)} ${newest.number}`;
    setChildren(picture, h("p", {}, `${capitalize(solverName(newest.algorithm, name))} decided `, number, " at ", timeElement(newest.time_ms), ".", CONTESTS.get(newest.is_contested)), drawDecision(newest, servers),
      PAPERS.has(name) ? h("p", { class: "muted" }, NOTES[newest.kind]) : null);
    trial.show(newest);
  };
  const trial = new Trial(platform.config.allocator, servers, showNewest);
  const others = h("p", { class: "tools" });
  const body = h("div", { class: "task-columns", hidden: true },
    h("div", {}, h("h2", {}, "A recent decision"), picture, trial.picture), h("div", {}, h("h2", {}, "Beside other solvers"), trial.element, history, others));
  append(root, pageHead(titleOf(name), about?.source), h("p", { class: "question" }, about?.question), waiting, body);

  const poller = new Poller(POLL_MS, async (signal) => {
    const get = async (path) => (await platform.get(`/v1/papers${path}`, { signal })).items;
    const latest = (await get("")).find((paper) => paper.name === name)?.newest ?? null;
    if (JSON.stringify(latest) === seenKey) return;
    // baas decides two kinds of things, each with its own measure. The page stays with one.
    const all = latest ? await get(`/${name}/decisions?limit=${PLOTTED}`) : [];
    const kind = newest?.kind ?? (all.some((decision) => decision.kind === query.get("kind")) ? query.get("kind") : latest?.kind);
    // A round in which every task fits where it is worth most shows nothing of its algorithm.
    const contested = kind === "round" && all.some((decision) => decision.is_contested) ? "&contested=true" : "";
    const [first] = latest ? await get(`/${name}/decisions?limit=1&kind=${kind}&instance=true${contested}`) : [];
    seenKey = JSON.stringify(latest);
    body.hidden = !first;
    setChildren(waiting, first ? null : !PAPERS.has(name) ? h("p", {}, "No paper of this name has decided here. ", link("#/papers", "All papers"), ".") : [h("p", { class: "muted" }, `This node knows no decision of ${name} since its start. This demo runs all five papers, as compose does:`),
      copyableCommand("edgora demo --serve")]);
    if (!first) return;
    newest = first;
    if (!trial.isHeld) showNewest();
    if (!plot) {
      plot = lines({ title: "Each decision beside the baseline's", xLabel: "time", yLabel: first.measure, time: true, series: [] });
      history.append(plot.element);
    }
    plot.update({ series: seriesOf(all.filter((decision) => decision.kind === kind).reverse()) });
    setChildren(others, [...KINDS].filter(([other]) => other !== kind && all.some((decision) => decision.kind === other))
      .map(([other, words]) => link(`#/paper/${name}?kind=${other}`, `It also decides ${words}s`)));
  });
  return stopAll(poller, trial);
}

// Return one line for each algorithm that has decided, and one for the baseline.
function seriesOf(decisions) {
  const points = new Map();
  for (const { paper, algorithm, value, baseline, baseline_value, time_ms } of decisions) {
    for (const [name, y] of [[solverName(algorithm, paper), value], [`baseline: ${solverName(baseline ?? "", paper)}`, baseline_value]]) {
      if (y !== null) points.set(name, [...points.get(name) ?? [], [time_ms, y]]);
    }
  }
  return [...points].map(([name, list]) => ({ name, points: list }));
}
