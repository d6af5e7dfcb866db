// Applies the viewer's saved theme before the first paint. Without one, prefers-color-scheme decides. This is a classic
// script, because a module would run only after the page was painted in the wrong colours.
(() => {
  let savedTheme = null;
  try {
    savedTheme = localStorage.getItem("edgora.theme");
  } catch { /* storage is blocked: use the system's theme */ }
  if (savedTheme === "dark" || savedTheme === "light") document.documentElement.dataset.theme = savedTheme;
})();
