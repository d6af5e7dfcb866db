// The page's entry point. It loads the list of nodes, connects, and mounts the view that the URL names.
//
// The URL fragment is #/<view> or #/<view>/<id>, optionally followed by ?key=value pairs for that view. A view is a
// module that is loaded on demand. Its `mount(root, platform, params)` returns a function that unmounts the view.
// `platform` is the connection to the nodes. `params` is {route, id, query: URLSearchParams, setQuery, place}.

import { announce, h, link, setChildren } from "./dom.js";
import { registerKernels } from "./kernel-names.js";
import { Place } from "./place.js";
import { connect, sleep } from "./platform.js";
import { mountBanner } from "./shell/banner.js";
import { mountFooter } from "./shell/footer.js";
import { mountPhoneButton } from "./shell/phone-button.js";
import { mountThemeButton } from "./shell/theme-switch.js";

const NUMBER = { pattern: /^\d{1,15}$/, words: "a whole number" };
const HASH = { pattern: /^0x[0-9a-f]{64}$/i, words: "0x and 64 hex digits" };
const ADDRESS = { pattern: /^0x[0-9a-f]{40}$/i, words: "0x and 40 hex digits" };
const NAME = { pattern: /^\w[\w.-]*$/, words: "a name such as tcr" };

// A view with a `parent` has no link in the navigation; its parent's link is marked instead. `id` is the form of its id.
const VIEWS = {
  city: { title: "City", load: () => import("./views/city.js") },
  papers: { title: "Papers", load: () => import("./views/papers.js") },
  paper: { title: "Paper", load: () => import("./views/papers.js"), parent: "papers", id: NAME },
  tasks: { title: "Tasks", load: () => import("./explorer/tasks.js") },
  task: { title: "Task", load: () => import("./views/task.js"), parent: "tasks" },
  account: { title: "Account", load: () => import("./explorer/accounts.js"), parent: "tasks", id: ADDRESS },
  search: { title: "Search", load: () => import("./explorer/search.js"), parent: "search" },
  ledger: { title: "Ledger", load: () => import("./views/ledger.js") },
  block: { title: "Block", load: () => import("./views/ledger.js"), parent: "ledger" },
  tx: { title: "Ledger transaction", load: () => import("./explorer/transactions.js"), parent: "ledger", id: HASH },
  market: { title: "Market", load: () => import("./views/market.js") },
  round: { title: "Round", load: () => import("./views/market.js"), parent: "market" },
  servers: { title: "Servers", load: () => import("./views/servers.js") },
  server: { title: "Server", load: () => import("./explorer/accounts.js"), parent: "servers", id: NUMBER },
  results: { title: "Results", load: () => import("./explorer/checks.js"), parent: "tasks" },
  audits: { title: "Audits", load: () => import("./explorer/checks.js"), parent: "tasks" },
  lie: { title: "A lie", load: () => import("./views/lie.js"), parent: "tasks", id: HASH },
  batches: { title: "Payments", load: () => import("./explorer/batches.js") },
  contract: { title: "Contract", load: () => import("./explorer/contract.js"), parent: "batches" },
  batch: { title: "Batch", load: () => import("./explorer/batches.js"), parent: "batches", id: NUMBER },
  chain_tx: { title: "Ethereum transaction", load: () => import("./explorer/transactions.js"), parent: "batches", id: HASH },
  try: { title: "Try it", load: () => import("./views/tryit.js") },
  faults: { title: "Faults", load: () => import("./views/faults.js"), isEnabled: (config) => config.faults },
};

const isEnabled = (view, config) => !view.isEnabled || view.isEnabled(config);

// The default view. A narrow screen suggests a phone, which starts on "Try it" because it has a camera.
const DEFAULT_ROUTE = matchMedia("(max-width: 46rem)").matches ? "try" : "city";

function decodeOrKeep(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // a mistyped URL: the view will report an unknown id
  }
}

function parseFragment() {
  const [path, query] = location.hash.replace(/^#\/?/, "").split("?", 2);
  const [route, ...idParts] = path.replace(/\/$/, "").split("/");
  return { route: route || DEFAULT_ROUTE, id: decodeOrKeep(idParts.join("/")) || null, query: new URLSearchParams(query ?? "") };
}

// Store a view's settings in the URL, so that it can be shared. An empty value removes one. This adds no entry to the
// browser history.
function setQuery(pairs) {
  const { query } = parseFragment();
  for (const [name, value] of Object.entries(pairs)) {
    if (value === null || value === "") query.delete(name);
    else query.set(name, value);
  }
  const path = location.hash.split("?", 1)[0] || `#/${DEFAULT_ROUTE}`;
  history.replaceState(history.state, "", query.size ? `${path}?${query}` : path);
}

class Router {
  #unmount = null;
  #params = null; // of the view that is shown
  #navigation = 0; // counts navigations, so that a slow one can tell that a later one has begun

  constructor(platform, root, nav) {
    this.platform = platform;
    this.root = root;
    this.nav = nav;
    addEventListener("hashchange", () => this.show({ moveFocus: true }));
    addEventListener("pagehide", () => this.#params?.place.save());
    document.addEventListener("visibilitychange", () => this.#params?.place.save()); // a phone may discard a hidden page
  }

  async show({ moveFocus }) {
    const navigation = ++this.#navigation;
    const previous = this.#params;
    previous?.place.leave();
    const params = this.#params = { ...parseFragment(), setQuery, place: new Place(this.root) };
    const firstTop = previous?.route === params.route && previous.id === params.id ? scrollY : 0; // other filters keep the position
    const view = Object.hasOwn(VIEWS, params.route) ? VIEWS[params.route] : null;
    this.#unmountView();
    this.root.dataset.view = params.route;
    document.title = `${view ? view.title : "Not found"}${params.id ? ` ${params.id.slice(0, 10)}` : ""} - Edgora`;
    this.#markCurrentLink(view?.parent ?? params.route);
    setChildren(this.root, h("p", { class: "muted" }, "Loading the view."));
    params.place.restore(firstTop);
    try {
      if (!view) throw new Error(`there is no view named ${params.route} here`);
      if (view.id && !view.id.pattern.test(params.id ?? "")) throw new Error(`this page needs ${view.id.words} after #/${params.route}/`);
      const module = await view.load();
      if (navigation !== this.#navigation) return; // the user navigated away while the view was loading
      setChildren(this.root);
      const unmount = await module.mount(this.root, this.platform, params);
      if (navigation === this.#navigation) this.#unmount = unmount;
      else unmount?.();
    } catch (error) {
      if (navigation !== this.#navigation) return;
      setChildren(this.root, h("h1", {}, "This view cannot be shown"), h("p", {}, error.message), h("p", {}, link("#/city", "Go to the city view")));
    }
    if (moveFocus) {
      this.root.focus({ preventScroll: true });
      announce(document.title);
    }
  }

  #unmountView() {
    const unmount = this.#unmount;
    this.#unmount = null;
    unmount?.();
  }

  #markCurrentLink(route) {
    for (const anchor of this.nav.querySelectorAll("a")) {
      if (anchor.dataset.route === route) anchor.setAttribute("aria-current", "page");
      else anchor.removeAttribute("aria-current");
    }
  }
}

async function start() {
  const root = document.getElementById("view");
  mountThemeButton(document.getElementById("theme"));
  document.querySelector(".skip").addEventListener("click", (event) => { // the skip link must not change the route
    event.preventDefault();
    root.focus();
  });
  document.getElementById("search").addEventListener("submit", (event) => {
    event.preventDefault();
    location.hash = `#/search?${new URLSearchParams(new FormData(event.target))}`;
    event.target.reset();
  });
  let config;
  let needsReload = false; // true if the server knew no node yet when it wrote this page's Content Security Policy
  for (let errorShown = false; !config; ) {
    try {
      const response = await fetch("board.json", { cache: "no-store" });
      if (!response.ok) throw new Error(`the board's server answered ${response.status}`);
      config = await response.json();
      needsReload ||= !config.nodes.length;
      if (!config.nodes.length || !config.relayed.length) throw new Error("the board's server knows no node yet");
    } catch (error) {
      config = null;
      if (!errorShown) setChildren(root, h("h1", {}, "Waiting for the board's server"), h("p", {}, `${error.message}; trying again each second.`));
      errorShown = true;
      await sleep(1_000);
    }
  }
  if (needsReload) return location.reload(); // get a Content Security Policy that allows the sellers
  document.getElementById("scenario").textContent = config.scenario;
  const nav = document.getElementById("nav");
  for (const [route, view] of Object.entries(VIEWS)) {
    if (!view.parent && isEnabled(view, config)) nav.append(link(`#/${route}`, view.title, { "data-route": route }));
  }
  registerKernels(config.kernels);
  mountPhoneButton(document.querySelector(".top-end"), config.phones);
  const platform = connect(config);
  mountBanner(platform, document.getElementById("link-state"), document.getElementById("banner"));
  mountFooter(platform, document.getElementById("foot"));
  await new Router(platform, root, nav).show({ moveFocus: false });
}

start();
