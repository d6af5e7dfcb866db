// Applies the viewer's saved theme before the first paint. Without one, prefers-color-scheme decides. This is a classic
// script, because a module would run only after the page was painted in the wrong colours.
(() => {
  let chosen = null;
  try {
    chosen = localStorage.getItem("edgora.theme");
  } catch { /* storage is blocked: use the system's theme */ }
  if (chosen === "dark" || chosen === "light") document.documentElement.dataset.theme = chosen;
})();
