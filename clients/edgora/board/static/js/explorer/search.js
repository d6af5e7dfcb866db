// The result of the search box. A single match opens at once.

import { append, h, link, setChildren } from "../dom.js";
import { deviceName } from "../links.js";
import { Problem } from "../platform.js";
import { Poller } from "../requests.js";
import { problemText, stopAll } from "./pages.js";

const RETRY_MS = 2_000;
const RECENT = ["/v1/tasks?limit=200", "/v1/batches?limit=100", "/v1/blocks?limit=200", "/v1/contract/use", "/v1/servers"];
const [WHOLE_IDS, SHORTENED] = [/\b0x(?:[0-9a-f]{64}|[0-9a-f]{40})\b/g, /^0x[0-9a-f]{1,63}$/];
const ADDRESS_LENGTH = 42;
const MAX_MATCHES = 20;
const KINDS = {
  task: "task", tx: "ledger transaction", chain_tx: "Ethereum transaction", account: "account", server: "server",
  contract: "contract", block: "ledger block", batch: "batch", round: "round",
};

const pageOf = ({ kind, id }) => (kind === "contract" ? "#/contract" : `#/${kind}/${id}`);

// Nodes know whole ids. The nicknames and shortened ids that the pages show are looked for in the RECENT lists.
async function find(platform, text, signal) {
  const ask = async (q) => (await platform.get(`/v1/search?${new URLSearchParams({ q })}`, { signal })).matches;
  try {
    return await ask(text);
  } catch (error) {
    const [head, tail = ""] = text.trim().toLowerCase().split(/\.\.+|…/);
    if (error.status !== 400 || head.length < 5) throw error;
    const fits = (name) => name.toLowerCase().startsWith(head) && name.endsWith(tail);
    const ids = (await recentIds(platform, signal)).filter((id) => fits(id) || (id.length === ADDRESS_LENGTH && fits(deviceName(id))));
    const matches = (await Promise.all(ids.slice(0, MAX_MATCHES).map(ask))).flat();
    if (matches.length) return [...new Map(matches.map((match) => [pageOf(match), match])).values()];
    if (SHORTENED.test(head)) error.message = "no recent id or hash is shortened so, and an older one is found only by all its digits";
    throw error;
  }
}

async function recentIds(platform, signal) {
  const lists = await Promise.all(RECENT.map((path) => platform.get(path, { signal }).catch((error) => {
    if (!(error instanceof Problem)) throw error;
    return null;
  })));
  return [...new Set(JSON.stringify(lists).toLowerCase().match(WHOLE_IDS))];
}

export function mount(root, platform, params) {
  const text = params.query.get("q") ?? "";
  const body = h("div", {}, h("p", {}, "Asking the node."));
  append(root, h("h1", {}, "Search"), h("p", { class: "query" }, "You asked for ", h("code", {}, text)), body);
  const poller = new Poller(RETRY_MS, async (signal) => {
    try {
      const matches = await find(platform, text, signal);
      if (matches.length === 1) location.replace(pageOf(matches[0]));
      else if (matches.length) setChildren(body, h("ul", { class: "matches" }, matches.map((match) => h("li", {}, link(pageOf(match), `${KINDS[match.kind]} ${match.id}`)))));
      else {
        setChildren(body, h("p", {}, `Node ${platform.node.index} knows nothing by this name or number. It finds any task or transaction by its id, and recent tasks, blocks and batches by their other hashes too. In case it is new, this page keeps asking.`));
        return;
      }
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      setChildren(body, h("p", {}, problemText(error)));
    }
    poller.stop();
  });
  return stopAll(poller);
}
