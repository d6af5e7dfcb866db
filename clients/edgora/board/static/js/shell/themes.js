// The button that switches between the dark and light themes and saves the choice.

import { announce, say } from "../dom.js";

const dark = matchMedia("(prefers-color-scheme: dark)");

function currentTheme() {
  return document.documentElement.dataset.theme ?? (dark.matches ? "dark" : "light");
}

export function themeButton(button) {
  const show = () => {
    const other = currentTheme() === "dark" ? "light" : "dark";
    say(button, other);
    button.setAttribute("aria-label", `use ${other} colours`);
  };
  button.addEventListener("click", () => {
    const next = currentTheme() === "dark" ? "light" : "dark";
    document.documentElement.dataset.theme = next;
    try {
      localStorage.setItem("edgora.theme", next);
    } catch { /* storage is blocked: the theme applies but is not saved */ }
    show();
    announce(`${next} colours`);
  });
  dark.addEventListener("change", show);
  show();
}
