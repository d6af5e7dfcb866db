// What the explorer's pages are made of: a heading, a record that stays current, and a list with pages.

import { append, capitalize, h, link, setText } from "../dom.js";
import { LiveTable } from "../live-table.js";
import { Problem } from "../platform.js";
import { Poller } from "../requests.js";

const POLL_MS = 2_000;
const PAGE_SIZE = 25;

export const pageHead = (title, ...about) => h("div", { class: "view-head" }, h("h1", {}, title), h("p", { class: "muted" }, about));
export const problemText = ({ message, body }) => `${capitalize(message)}.${body?.fix ? ` ${capitalize(body.fix)}.` : ""}`;
export const sendOne = () => link("#/try", "Send one");

export const TASK_PAGES = { tasks: "All tasks", results: "Results", audits: "Audits" };
export const PAYMENT_PAGES = { batches: "Batches", contract: "Contract" };

// Link the pages that share a tab. `pages` has their titles by route.
export const subPages = (pages, current) => h("nav", { class: "sub-pages", "aria-label": "Pages of this view" },
  Object.entries(pages).map(([route, title]) => link(`#/${route}`, title, { "aria-current": route === current && "true" })));

// Return the function that unmounts a view with these pollers.
export const stopAll = (...pollers) => () => { for (const poller of pollers) poller.stop(); };

// Append `draw(record, signal)` for the resource at `path`, and replace it when it would look different. Return its poller.
export function showRecord(root, platform, path, draw) {
  let shown = h("div", {}, h("p", {}, "Asking the node."));
  append(root, shown);
  return new Poller(POLL_MS, async (signal) => {
    const drawn = h("div", {}, await platform.get(path, { signal }).then((record) => draw(record, signal)).catch((error) => {
      if (!(error instanceof Problem)) throw error;
      return h("p", {}, `${capitalize(error.message)}.`);
    }));
    if (drawn.isEqualNode(shown)) return;
    shown.replaceWith(drawn);
    shown = drawn;
  });
}

// Append one page of the list at `path`, and return its poller. The page's cursor stands in the URL under `name`, which
// is also the table's class. `cells(item)` makes a row. `complete(items, signal)` may first fetch what their rows need.
export function showList(root, platform, params, { name, path, filters = {}, caption, headings, cells, empty, limit = PAGE_SIZE, complete }) {
  let cursor = params.query.get(name);
  let nextCursor = null;
  const trail = params.place.keep(name, () => trail) ?? []; // the cursors of the newer pages that the reader has passed
  const button = (text, pick) => h("button", { type: "button", onclick: () => !asking.textContent && turnTo(pick()) }, text);
  const newest = button("Newest", () => { trail.length = 0; return null; });
  const newer = button("Newer", () => trail.pop());
  const older = button("Older", () => { trail.push(cursor); return nextCursor; });
  const asking = h("span", { class: "muted" });
  const tools = h("p", { class: "tools", hidden: true }, newest, newer, older, asking);
  const table = new LiveTable(caption, headings, { empty: "Asking the node.", class: name });
  append(root, table.element, tools);
  // The rows stay until the next ones have come, so that the page keeps its height.
  const turnTo = (other) => {
    cursor = other;
    params.setQuery({ [name]: cursor });
    setText(asking, "Asking the node.");
    poller.stop();
    poller = new Poller(POLL_MS, refresh);
  };
  const refresh = async (signal) => {
    const query = new URLSearchParams({ ...filters, limit, ...(cursor ? { cursor } : {}) });
    let page = { items: [], cursor: null };
    try {
      page = await platform.get(`${path}?${query}`, { signal });
      table.empty = empty;
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      table.empty = `${capitalize(error.message)}.`;
    }
    await complete?.(page.items, signal);
    signal.throwIfAborted();
    table.show(page.items.map((item, index) => {
      const row = cells(item);
      return { key: item.id ?? index, version: h("p", {}, row).textContent, cells: () => row };
    }));
    nextCursor = page.cursor;
    setText(asking, "");
    tools.hidden = !cursor && !nextCursor;
    [newest.disabled, newer.disabled, older.disabled] = [!cursor, !trail.length, !nextCursor];
  };
  let poller = new Poller(POLL_MS, refresh);
  return { stop: () => poller.stop() };
}
