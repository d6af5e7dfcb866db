// The list of the papers, and the page of one: its question, its newest decision, and its measure over time.

import { append, capitalize, copyableCommand, h, link, setChildren, timeElement } from "../dom.js";
import { pageHead, stopAll } from "../explorer/pages.js";
import { roundLink } from "../links.js";
import { PaperCard } from "../papers/card.js";
import { RECENT_ROUNDS, whyNotDeciding } from "../papers/deciding.js";
import { GainFigures } from "../papers/gains.js";
import { drawDecision } from "../papers/picture.js";
import { KINDS, knownPapers, noteOn, PAPERS, solverName } from "../papers/texts.js";
import { drawTraining } from "../papers/training.js";
import { Trial } from "../papers/trial.js";
import { lines } from "../plot.js";
import { Poller } from "../requests.js";
import { policyNote } from "../shell/banner.js";

const POLL_MS = 2_000;
const PLOTTED = 100;
const CONTESTS = new Map([[true, " It is the newest round in which tasks competed for a server."], [false, " In no recent round did tasks compete for a server."]]);

export const mount = (root, platform, params) => (params.route === "paper" ? mountPaper : mountPapers)(root, platform, params);

function mountPapers(root, platform) {
  const known = knownPapers(platform.config.papers);
  const guide = h("div", { class: "paper-guide muted" },
    h("p", {}, h("b", {}, "The verdict"), " is ours. It comes from many simulated runs in the paper's own setting."),
    h("p", {}, h("b", {}, "This run"), " is one live sample. It scores the method and a simpler one, its baseline, on the same decisions, which the chart counts. Its figure moves, and does not change the verdict."),
    h("p", {}, "A paper's name leads to the rest."));
  const [list, cards] = [h("div", { class: "cards paper-cards" }, guide), new Map()];
  const addCards = (names) => {
    for (const name of names.filter((each) => !cards.has(each))) {
      cards.set(name, new PaperCard(name, known.get(name)));
      guide.before(cards.get(name).element);
    }
  };
  const note = policyNote(platform);
  append(root, pageHead("Papers", "What does each paper decide, and does its method help?"), note.element, list);
  addCards([...known.keys()]);
  return stopAll(note, new Poller(POLL_MS, async (signal) => {
    const [papers, rounds] = await Promise.all(["/v1/papers", RECENT_ROUNDS].map(async (path) => (await platform.get(path, { signal })).items));
    addCards(papers.map(({ name }) => name));
    for (const [name, card] of cards) {
      const paper = papers.find((each) => each.name === name);
      card.show(paper, paper && whyNotDeciding(paper.newest, rounds, platform.now()));
    }
  }));
}

const drawVerdict = ({ verdict, measured } = {}) => verdict && h("p", { class: "paper-verdict" }, "Our verdict, from simulated runs in the paper's own setting: ", h("b", {}, verdict), ` ${measured}.`);

const titleOf = (name) => (PAPERS.has(name) ? `${name}: ${PAPERS.get(name).title}` : name);

function mountPaper(root, platform, { id: name, query, place }) {
  const about = knownPapers(platform.config.papers).get(name);
  const servers = platform.config.nodes.map(({ index }) => index);
  const [waiting, picture, history] = [h("div", {}, h("p", {}, "Asking the node.")), h("div", {}), h("div", { class: "each-decision" })];
  let [newest, plot, seenKey] = [null, null, ""];
  const show = (decision) => {
    const number = decision.kind === "round" ? roundLink(decision.number) : `${KINDS.get(decision.kind)} ${decision.number}`;
    setChildren(picture, h("p", {}, `${capitalize(solverName(decision.algorithm, name))} decided `, number, " at ", timeElement(decision.time_ms), ".", CONTESTS.get(decision.is_contested)), drawDecision(decision, servers),
      PAPERS.has(name) ? h("p", { class: "muted" }, noteOn(decision)) : null);
    trial.show(decision);
  };
  const trial = new Trial(platform.config.allocator, servers, place, () => show(newest));
  if (trial.isHeld) show(trial.decision);
  const others = h("p", { class: "tools" });
  const [gains, training] = [new GainFigures(name), h("div", {})];
  let trainedFor = null;
  const body = h("div", { class: "task-columns", hidden: true },
    h("div", {}, h("h2", {}, "A recent decision"), picture, h("h2", {}, "Against its baseline"), gains.element), h("div", {}, h("h2", {}, "Beside other solvers"), trial.element, history, others, training));
  append(root, pageHead(titleOf(name), about?.source), h("p", { class: "question" }, about?.question), drawVerdict(about), waiting, body);

  const poller = new Poller(POLL_MS, async (signal) => {
    const get = async (path) => (await platform.get(`/v1/papers${path}`, { signal })).items;
    const { newest: latest = null, tallies = [] } = (await get("")).find((paper) => paper.name === name) ?? {};
    gains.show(tallies.toSorted((a, b) => `${a.kind} ${a.algorithm}`.localeCompare(`${b.kind} ${b.algorithm}`)));
    if (JSON.stringify(latest) === seenKey) return;
    // baas decides two kinds of things, each with its own measure. The page stays with one.
    const all = latest ? await get(`/${name}/decisions?limit=${PLOTTED}`) : [];
    const kind = trial.decision?.kind ?? (all.some((decision) => decision.kind === query.get("kind")) ? query.get("kind") : latest?.kind);
    // A round in which every task fits where it is worth most shows nothing of its algorithm.
    const contested = kind === "round" && all.some((decision) => decision.is_contested) ? "&contested=true" : "";
    const [first] = latest ? await get(`/${name}/decisions?limit=1&kind=${kind}&instance=true${contested}`) : [];
    seenKey = JSON.stringify(latest);
    body.hidden = !first;
    setChildren(waiting, first ? null : !PAPERS.has(name) ? h("p", {}, "No paper of this name has decided here. ", link("#/papers", "All papers"), ".") : [h("p", { class: "muted" }, `This node knows no decision of ${name}. This demo runs all five papers, as compose does:`),
      copyableCommand("edgora demo --serve")]);
    if (!first) return;
    newest = first;
    if (!trial.isHeld) show(newest);
    if (!plot) {
      plot = lines({ title: "Each decision beside the baseline's", xLabel: "time", yLabel: first.measure, time: true, series: [] });
      history.append(plot.element);
    }
    plot.update({ series: seriesOf(all.filter((decision) => decision.kind === kind).reverse()) });
    setChildren(others, [...KINDS].filter(([other]) => other !== kind && all.some((decision) => decision.kind === other))
      .map(([other, words]) => link(`#/paper/${name}?kind=${other}`, `It also decides ${words}s`)));
    if (trainedFor !== first.algorithm) setChildren(training, await drawTraining(first, signal));
    trainedFor = first.algorithm;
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
