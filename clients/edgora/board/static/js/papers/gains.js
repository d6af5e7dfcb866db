// What an algorithm has gained over its baseline: a verdict, a sentence and a plot of both sums.

import { capitalize, formatInteger, h, setChildren, setText } from "../dom.js";
import { lines } from "../plot.js";
import { formatNumber } from "../plot-formats.js";
import { KINDS, PAPERS, solverName, WHY_NO_GAIN } from "./texts.js";

const TIE_PERCENT = 0.5; // as for the papers' figures
const [FEW, TOO_FEW] = [10, "So few may be chance."];
const rounded = (number) => formatNumber(Number(number.toPrecision(number < 1 ? 1 : number < 100 ? 2 : 3)));

// Return the words for a rest.Tally: {outcome, size, verdict, counts, reason}. Its size follows from the two totals in which
// the chart ends. A percentage of a total whose parts cancel out would mislead, so such a lead is given in points.
export function describeGain(paper, tally) {
  const { decisions, value, baseline_value: theirs } = tally.sums.at(-1);
  const lead = tally.is_lower_better ? theirs - value : value - theirs;
  const percent = lead && (100 * lead) / Math.abs(theirs);
  const outcome = !lead || 100 * Math.abs(lead) < TIE_PERCENT * Math.abs(tally.baseline_size) ? "tie" : lead > 0 ? "gain" : "loss";
  const hasPercent = !lead || (theirs !== 0 && tally.baseline_size <= 1.01 * Math.abs(theirs));
  const points = rounded(Math.abs(lead));
  const size = hasPercent ? `${rounded(Math.abs(Number(percent.toFixed(2))))} %` : `${points} ${points === "1" ? "point" : "points"}`;
  const verdict = { tie: `ties (${size === "0 %" ? "" : lead > 0 ? "+" : "\u2212"}${size}) with`, gain: `gains ${size} over`, loss: `loses ${size} to` }[outcome];
  const [better, equal, worse] = [tally.better, tally.equal, tally.worse].map(formatInteger);
  return { outcome, size, verdict, counts: `${better}\u00a0${tally.better === 1 ? "decision" : "decisions"} better, ${equal}\u00a0equal, ${worse}\u00a0worse`, reason: reasonOf(paper, tally, decisions, outcome) };
}

function reasonOf(paper, { algorithm, baseline, kind, uncontested, equal }, decisions, outcome) {
  if (outcome === "gain") return decisions < FEW ? TOO_FEW : "";
  if (solverName(algorithm, paper) === solverName(baseline ?? "", paper)) return "The baseline itself decides here.";
  if (outcome === "tie" && 2 * Math.min(uncontested, equal) > decisions) return `In ${formatInteger(uncontested)} of these rounds, no tasks competed.`;
  if (equal === decisions) return "Every decision was worth the same to both.";
  if (decisions < FEW) return TOO_FEW;
  const known = PAPERS.has(paper) && WHY_NO_GAIN.get(`${paper}:${algorithm.replace(/^[\w-]+:/, "")} ${kind}`);
  if (outcome === "tie" && 2 * equal > decisions) return "Most decisions were worth the same to both.";
  return known || (outcome === "tie" ? "The differences are small, or cancel out." : "Its losses outweigh its gains.");
}

export function sumsOf(tally) {
  const line = (name, field) => ({ name, points: tally.sums.map((point) => [point.decisions, point[field]]) });
  return [line("method", "value"), line("baseline", "baseline_value")];
}

class GainFigure {
  constructor(paper, { kind, measure, is_lower_better: isLowerBetter }) {
    this.paper = paper;
    [this.sentence, this.reason] = [h("span", {}), h("span", { class: "muted" })];
    this.plot = lines({ title: `${capitalize(measure)}; ${isLowerBetter ? "lower" : "higher"} is better`, xLabel: kind === "round" ? "rounds that took its plan" : `${KINDS.get(kind)}s`, yLabel: "sum", series: [], wholeX: true });
    this.element = h("div", { class: "gain" }, h("p", {}, this.sentence, " ", this.reason), this.plot.element);
  }

  show(tally) {
    const key = JSON.stringify(tally);
    if (key === this.shownKey) return;
    this.shownKey = key;
    const { outcome, verdict, counts, reason } = describeGain(this.paper, tally);
    const [own, theirs] = [tally.algorithm, tally.baseline ?? "its baseline"].map((name) => solverName(name, this.paper));
    setChildren(this.sentence, `In this run, ${own} `, h("b", { "data-outcome": outcome }, verdict), ` ${theirs}: ${counts}.`);
    setText(this.reason, reason);
    this.plot.update({ series: sumsOf(tally) });
  }
}

// The figures of one paper's tallies, which come and go as algorithms do.
export class GainFigures {
  element = h("div", {});
  #figures = new Map();

  constructor(paper) {
    this.paper = paper;
  }

  show(tallies) {
    const before = this.#figures;
    this.#figures = new Map(tallies.map((tally) => {
      const key = JSON.stringify([tally.kind, tally.algorithm, tally.baseline, tally.measure]);
      const figure = before.get(key) ?? new GainFigure(this.paper, tally);
      figure.show(tally);
      return [key, figure];
    }));
    if ([...before.keys()].join() !== [...this.#figures.keys()].join()) setChildren(this.element, [...this.#figures.values()].map(({ element }) => element));
  }
}
