// The button that switches between the dark and light themes and saves the choice.

import { announce, setText } from "../dom.js";

const prefersDark = matchMedia("(prefers-color-scheme: dark)");
const forcedColours = matchMedia("(forced-colors: active)");

function currentTheme() {
  return document.documentElement.dataset.theme ?? (prefersDark.matches ? "dark" : "light");
}

// Call `listener` whenever the page's colours may have changed. Return a function that stops this.
export function onThemeChange(listener) {
  const observer = new MutationObserver(listener);
  observer.observe(document.documentElement, { attributeFilter: ["data-theme"] });
  for (const query of [prefersDark, forcedColours]) query.addEventListener("change", listener);
  return () => {
    observer.disconnect();
    for (const query of [prefersDark, forcedColours]) query.removeEventListener("change", listener);
  };
}

export function mountThemeButton(button) {
  const updateLabel = () => {
    const other = currentTheme() === "dark" ? "light" : "dark";
    setText(button, other);
    button.setAttribute("aria-label", `use ${other} colours`);
  };
  button.addEventListener("click", () => {
    const next = currentTheme() === "dark" ? "light" : "dark";
    document.documentElement.dataset.theme = next;
    try {
      localStorage.setItem("edgora.theme", next);
    } catch { /* storage is blocked: the theme applies but is not saved */ }
    updateLabel();
    announce(`${next} colours`);
  });
  prefersDark.addEventListener("change", updateLabel);
  updateLabel();
}
