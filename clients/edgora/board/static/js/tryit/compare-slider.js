// A before-and-after comparison: two overlaid pictures and a slider that moves the boundary between them.

import { h } from "../dom.js";

export function compareSlider(before, after, name) {
  const slider = h("input", {
    type: "range", min: "0", max: "100", value: "50", "aria-label": `How much of the original of ${name} is shown`,
    oninput: () => frame.style.setProperty("--cut", `${slider.value}%`),
  });
  const frame = h("div", { class: "compare" },
    h("img", { src: after, alt: `${name}, computed` }), h("img", { src: before, alt: `${name}, the original`, class: "compare-before" }),
    slider, h("span", { class: "compare-bar", "aria-hidden": "true" }));
  return frame;
}
