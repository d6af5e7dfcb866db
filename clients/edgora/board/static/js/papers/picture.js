// The picture of one decision: a column for each place, with those who went there and a bar for each share.

import { formatSpeed, h, taskLink } from "../dom.js";
import { accountLink, serverLink } from "../links.js";

const bar = (share) => h("span", { class: "share", "aria-hidden": "true" }, h("span", { style: { width: `${100 * share}%` } }));
const percent = (share) => `${Math.round(100 * share)} %`;
const note = (text) => h("small", { class: "muted" }, text);

// `servers` are the ids of all servers, so that those without work are drawn too.
export function drawDecision({ kind, placements }, servers) {
  const allPower = placements.reduce((sum, { power }) => sum + power, 0);
  const entry = {
    round: ({ task, ue }) => [accountLink(ue), h("small", {}, taskLink(task))],
    plan: ({ ue, share, speed }) => [accountLink(ue), bar(share), note(`sends ${percent(share)}`), note(`at ${formatSpeed(speed)}`)],
    grants: ({ power }) => [`hash power ${power}`, bar(power / (allPower || 1)), note(`${percent(power / (allPower || 1))} of all`)],
    slot: ({ ue, share }) => [ue && accountLink(ue), note(share ? "sends its puzzle away" : "solves its puzzle itself")],
  }[kind];
  const ids = [...new Set([...servers, ...placements.map(({ server }) => server)])];
  const places = kind === "slot"
    ? [["on the phone", ({ share }) => !share], ["on a server", ({ share }) => share]]
    : ids.map((id) => [id === null ? "left waiting" : serverLink(id), ({ server }) => server === id]);
  return h("ul", { class: "decision" }, places.map(([name, isHere]) => {
    const here = placements.filter(isHere);
    return h("li", { "data-empty": !here.length }, h("b", {}, name), here.length ? h("ul", {}, here.map((one) => h("li", {}, entry(one)))) : note("nobody"));
  }));
}
