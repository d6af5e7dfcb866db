// Shows what a model found: labels with their scores, boxes over a picture, or how alike texts are.

import { h } from "../dom.js";

const percent = (share) => `${(100 * share).toFixed(1)}%`;

// The style sheet comes with this module, which only pages with a model load.
document.head.append(h("link", { rel: "stylesheet", href: new URL("../../css/models.css", import.meta.url) }));

// `rows` are [{label, score}].
export const scoreList = (name, rows) =>
  h("ol", { class: "scores", "aria-label": name }, rows.map(({ label, score }) =>
    h("li", { style: { "--score": percent(Math.max(0, score)) } }, h("span", {}, label), " ", h("span", { class: "num" }, `${Math.round(100 * score)} %`))));

// Return the elements to lay over a picture. The list of labels says the same to a screen reader.
export const boxElements = (boxes = []) =>
  boxes.map(({ label, left, top, right, bottom }) =>
    h("span", { class: "box", "aria-hidden": "true", style: { left: percent(left), top: percent(top), width: percent(right - left), height: percent(bottom - top) } },
      h("span", {}, label)));

// `likeness` holds the cosine of each further text with the first.
export function findings({ labels, boxes, likeness }) {
  if (labels) return scoreList("What it is", labels);
  if (boxes) return boxes.length ? scoreList("What is in it", boxes) : h("p", {}, "Nothing that the model knows is in it.");
  if (!likeness.rows.length) return h("p", {}, "The text is a vector now. Give several lines to compare them.");
  return [h("p", {}, "How alike to ", h("q", {}, likeness.first), ":"), scoreList("How alike", likeness.rows)];
}

export const whereItRan = (runtime) => (runtime.startsWith("native/") ? "natively" : "in the sandbox");
