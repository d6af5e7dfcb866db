// The reader's place in each entry of the browser's history, so that Back, Forward and a reload return to it.
//
// A place has the scroll position, the unfolded details, and whatever the view keeps:
//
//   this.isHeld = params.place.keep("isHeld", () => this.isHeld) ?? false;
//
// `history.state` holds only the entry's key. An entry can no longer be written once the reader has left it, so the
// places stand in the tab's session storage.

const STORAGE_KEY = "edgora-places";
const MOST_PLACES = 30;

function storedPlaces() {
  try {
    return new Map(JSON.parse(sessionStorage.getItem(STORAGE_KEY)));
  } catch {
    return new Map(); // the browser allows no storage
  }
}

const places = storedPlaces(); // an entry's key -> its kept values by name; the one that was left last comes last
history.scrollRestoration = "manual"; // the browser would scroll before the view has its data

export class Place {
  #readers = new Map();
  #restoring = new AbortController();

  // The place of the present entry. `root` is the element that holds the view.
  constructor(root) {
    if (!history.state?.key) history.replaceState({ key: `${Date.now()} ${Math.random()}` }, "");
    this.key = history.state.key;
    this.root = root;
    this.kept = places.get(this.key) ?? {};
  }

  // Return what was kept under `name`, or undefined on a first visit. `read` returns the JSON value to keep next.
  keep(name, read) {
    this.#readers.set(name, read);
    return this.kept[name];
  }

  // Return to the kept position, or else to `firstTop`. A view fills bit by bit, so do so whenever it changes its size,
  // until the reader acts.
  restore(firstTop) {
    const { signal } = this.#restoring;
    const top = this.keep("top", () => (signal.aborted ? scrollY : top)) ?? firstTop;
    const unfolded = this.keep("unfolded", () => (signal.aborted ? this.#details().filter(({ element }) => element.open).map(({ name }) => name) : unfolded)) ?? [];
    const pageHeight = () => document.documentElement.scrollHeight;
    let reached;
    const apply = () => {
      for (const { element, name } of this.#details()) element.open ||= unfolded.includes(name);
      scrollTo(0, top);
      reached = { top: scrollY, height: pageHeight() };
    };
    const observer = new ResizeObserver(() => requestAnimationFrame(() => signal.aborted || apply()));
    const end = () => this.#restoring.abort();
    signal.addEventListener("abort", () => observer.disconnect());
    for (const type of ["pointerdown", "keydown", "wheel", "click"]) addEventListener(type, end, { signal, capture: true, passive: true });
    // A change of the page's height scrolls too.
    addEventListener("scroll", () => scrollY !== reached.top && pageHeight() === reached.height && end(), { signal });
    apply();
    if (top || unfolded.length) observer.observe(document.body);
    else end();
  }

  save() {
    places.delete(this.key);
    places.set(this.key, { ...this.kept, ...Object.fromEntries([...this.#readers].map(([name, read]) => [name, read()])) });
    if (places.size > MOST_PLACES) places.delete(places.keys().next().value);
    try {
      sessionStorage.setItem(STORAGE_KEY, JSON.stringify([...places]));
    } catch { /* without storage, a place survives Back but no reload */ }
  }

  leave() {
    this.save();
    this.#restoring.abort();
  }

  // Name each <details> by its summary, and by its number among those with the same summary.
  #details() {
    const elements = [...this.root.querySelectorAll("details")];
    const summaries = elements.map((element) => element.querySelector("summary")?.textContent);
    return elements.map((element, index) => (
      { element, name: `${summaries.slice(0, index).filter((text) => text === summaries[index]).length} ${summaries[index]}` }));
  }
}
