// How a live learner and its baseline were trained, from the logs that ship with their weights.

import { h } from "../dom.js";
import { lines } from "../plot.js";
import { solverName } from "./texts.js";

// Return the section for the solvers of this decision, or null if they learn nothing.
export async function drawTraining({ paper, algorithm, baseline }, signal) {
  const curves = await fetch("trainings.json", { signal }).then((response) => response.json()).catch(() => ({}));
  const solvers = new Set([algorithm, baseline ?? ""].map((name) => name.replace(`${paper}:`, "")));
  const series = [...solvers].map((solver) => ({ name: solverName(solver, paper), points: curves[`${paper}:${solver}`] })).filter(({ points }) => points);
  const section = (...content) => h("section", { class: "training" }, h("h2", {}, "Training"), content);
  if (paper === "mta" && algorithm.includes("qlearning")) return section(h("p", {}, "It learns anew within each round, so it has no weights and no log."));
  if (!series.length) return null;
  return section(lines({ title: "How the shipped weights were learned", xLabel: "time slot", yLabel: "reward", zero: false, series }).element,
    h("p", { class: "muted" }, "These rewards are from simulated slots, in which the learners also tried random actions."));
}
