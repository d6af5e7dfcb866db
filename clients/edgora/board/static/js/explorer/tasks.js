// The history of tasks, with filters and pages. Accounts, servers and batches show their tasks in the same table.

import { append, formatDuration, h, link, money, shortHex, taskLink, timeElement } from "../dom.js";
import { kernelName, programOf } from "../kernel-names.js";
import { accountLink, batchLink, serverLink } from "../links.js";
import { TaskStream } from "../stream/chart.js";
import { UNPAID_STATES } from "../task/loader.js";
import { pageHead, sendOne, showList, stopAll, subPages, TASK_PAGES } from "./pages.js";

// A task that ends without pay passes through one of the other states, and is then refunded.
const STATES = {
  OPEN: "waits for a server", ASSIGNED: "running", DONE: "computed", FINAL: "waits for a batch", CERTIFIED: "being paid", SETTLED: "paid", REFUNDED: "refunded",
};
const KINDS = { SETTLED: "good", REFUNDED: "bad" };

export const TASK_TABLE = {
  name: "tasks", path: "/v1/tasks",
  headings: ["Task", "State", "Ordered", "Device", "Program", "Run by", { text: "Took", class: "num" }, { text: "Cost", class: "num" }, "Paid in"],
  cells: (task) => [
    taskLink(task.id), [h("span", { class: "tag", title: task.why, "data-kind": KINDS[task.state] }, STATES[task.state] ?? task.state.toLowerCase()),
      UNPAID_STATES.has(task.state) && h("small", { class: "muted task-reason" }, task.reason?.sentence)],
    timeElement(task.opened_ms), accountLink(task.offer.ue), programLink(task.offer), task.executor === null ? "" : serverLink(task.executor),
    task.done_ms ? formatDuration(Math.max(0, task.done_ms - task.opened_ms)) : "",
    task.cost ? money(BigInt(task.cost) + BigInt(task.settling ?? 0)) : "", task.batch === null ? "" : batchLink(task.batch),
  ],
};

export function programLink(offer) {
  const program = programOf(offer);
  return program === offer.module_digest ? link(`#/tasks?module_digest=${program}`, kernelName(program), { title: "all tasks of this program" }) : kernelName(program);
}

export function mount(root, platform, params) {
  const filters = Object.fromEntries([...params.query].filter(([name, value]) => name !== TASK_TABLE.name && value));
  const select = (name, options) => {
    const all = new Map([["", "any"], ...options]);
    if (filters[name] && !all.has(filters[name])) all.set(filters[name], shortHex(filters[name]));
    return h("select", { name, id: `filter-${name}` }, [...all].map(([value, text]) => h("option", { value, selected: value === filters[name] }, text)));
  };
  const controls = {
    State: select("state", Object.entries(STATES)),
    "Run by": select("executor", platform.config.nodes.map(({ index }) => [String(index), `server ${index}`])),
    Program: select("module_digest", platform.config.kernels.map(({ digest, name }) => [digest, name])),
    Device: h("input", { name: "ue", id: "filter-ue", value: filters.ue, placeholder: "its address, 0x…", pattern: "\\s*0x[0-9a-fA-F]{40}\\s*",
      title: "0x and 40 hex digits. To find a nickname, use the search box.", spellcheck: "false" }),
  };
  const onsubmit = (event) => {
    event.preventDefault();
    location.hash = `#/tasks?${new URLSearchParams(Object.values(controls).map(({ name, value }) => [name, value.trim()]).filter(([, value]) => value))}`;
  };
  const unknown = Object.keys(filters).find((key) => !Object.values(controls).some(({ name }) => name === key));
  if (unknown) throw new Error(`tasks have no filter named ${unknown}`);
  const stream = new TaskStream(platform);
  append(root,
    pageHead("Tasks", "A device encrypts each input for a server's RSA key. The ledger holds only hashes, limits and prices."), subPages(TASK_PAGES, "tasks"), stream.element,
    h("form", { class: "filters", "aria-label": "Filter the tasks", onsubmit },
      Object.entries(controls).map(([text, control]) => h("div", {}, h("label", { for: control.id }, text), control)), h("button", { class: "primary" }, "Filter")));
  const empty = Object.keys(filters).length ? ["No task fits these filters. ", link("#/tasks", "Show all"), "."] : ["No task yet. ", sendOne(), "."];
  return stopAll(stream, showList(root, platform, params, { ...TASK_TABLE, filters, caption: "Tasks, newest first", empty }));
}
