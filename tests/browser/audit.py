"""What a page owes people who do not use it as its makers do, measured in the browser itself. No pytest in here.

    findings(page)   sentences, one a fault; none is what we want

The checks are those of axe-core: WCAG 2.2 at level AA, and its best practices.
"""

from pathlib import Path

from playwright.sync_api import Page

__all__ = ["findings", "overflow"]

_AXE = Path(__file__).parents[2] / "node_modules" / "axe-core" / "axe.min.js"
_RUN = """async (runOnly) => {
  const rules = { "target-size": { enabled: true }, "label-content-name-mismatch": { enabled: true } };
  const { violations } = await axe.run({ resultTypes: ["violations"], preload: false, ...(runOnly.length ? { runOnly } : { rules }) });
  return violations.flatMap(({ id, nodes }) => nodes.slice(0, 3).map(({ html, failureSummary }) => `${id}: ${html.slice(0, 160)} ${failureSummary}`));
}"""

_OVERFLOW = """() => {
  const root = document.documentElement;
  if (root.scrollWidth <= root.clientWidth) return [];
  const inside = (el) => {  // whatever scrolls or clips by itself is no fault of the page
    for (let at = el.parentElement; at && at !== document.body; at = at.parentElement)
      if (getComputedStyle(at).overflowX !== "visible") return true;
    return false;
  };
  const wide = [...document.body.querySelectorAll("*")].filter((el) => el.getBoundingClientRect().right > root.clientWidth + 1 && !inside(el));
  return [`the page is ${root.scrollWidth} px wide in ${root.clientWidth}`,
    ...wide.slice(0, 5).map((el) => `${el.tagName.toLowerCase()}.${el.getAttribute("class") ?? ""} reaches ${Math.round(el.getBoundingClientRect().right)}`)];
}"""


def findings(page: Page, *only: str) -> list[str]:
    """What axe objects to in the page as it is now, by all its rules or `only` these."""
    if not page.evaluate("'axe' in window"):
        page.evaluate(_AXE.read_text())
    return page.evaluate(_RUN, list(only))


def overflow(page: Page) -> list[str]:
    """What makes the page scroll sideways."""
    found: list[str] = page.evaluate(_OVERFLOW)
    return found
