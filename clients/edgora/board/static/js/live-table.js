// A table that updates while it is being read. Rows are kept by key, so an unchanged row keeps its focus and selection.
//
//   const list = new LiveTable("Blocks", ["Height", ...]);      // caption and headings as for dom.table
//   list.show([{ key: 17, version: "17 certified", cells: () => [...] }, ...]);   // a new version rebuilds the row
// A row may also have `attrs`, the attributes of its <tr>.

import { h, setChildren, setText, table, tableRow } from "./dom.js";

export class LiveTable {
  #rows = new Map();

  // `empty` is what is shown once `show` is called without rows. Until then the table asserts nothing.
  constructor(caption, headings, { empty = "nothing yet", ...attrs } = {}) {
    this.heads = headings.map((heading) => (typeof heading === "string" ? { text: heading } : heading));
    this.element = table(caption, this.heads, [], attrs);
    this.caption = this.element.querySelector("caption");
    this.body = this.element.querySelector("tbody");
    this.empty = "Asking the node.";
    this.show([]);
    this.empty = empty;
  }

  show(rows) {
    if (!rows.length) {
      if (!this.#rows.size && this.shownEmpty === this.empty) return; // a link in it keeps the focus
      this.shownEmpty = this.empty;
      this.#rows.clear();
      setChildren(this.body, h("tr", { class: "no-rows" }, h("td", { colspan: this.heads.length, class: "muted" }, this.empty)));
      return;
    }
    this.body.querySelector(".no-rows")?.remove();
    const keys = new Set(rows.map(({ key }) => key));
    for (const [key, { element }] of this.#rows) {
      if (keys.has(key)) continue;
      element.remove();
      this.#rows.delete(key);
    }
    rows.forEach((row, index) => this.#placeRow(row, index));
  }

  setCaption(caption) {
    setText(this.caption, caption);
    this.element.setAttribute("aria-label", caption);
  }

  #placeRow({ key, version, cells, attrs }, index) {
    let row = this.#rows.get(key);
    if (!row || row.version !== version) {
      const element = tableRow(this.heads, cells());
      for (const [name, value] of Object.entries(attrs ?? {})) element.setAttribute(name, value);
      row?.element.replaceWith(element);
      row = { element, version };
      this.#rows.set(key, row);
    }
    const rowAtIndex = this.body.children[index] ?? null;
    if (rowAtIndex !== row.element) this.body.insertBefore(row.element, rowAtIndex);
  }
}
