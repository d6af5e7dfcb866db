// The "Who checked it" section of a task: the other servers that computed it, and what each found.
//
// A checker computes a verified task beside its executor. Auditors are drawn afterwards, as when a checker disagrees.

import { factList, h } from "../dom.js";
import { serverLink } from "../links.js";

const VERIFY = 4; // the offer's flag

// `loader` is a TaskLoader. Only the newest attempt at the task counts.
export function drawCheckers({ task, events, hasEvents }) {
  const attempt = events.slice(Math.max(0, events.findLastIndex(({ type }) => type === "TaskAssigned")));
  const dataOf = (...types) => attempt.filter(({ type }) => types.includes(type)).map(({ data }) => data);
  const draws = dataOf("AuditDrawn");
  const servers = new Set(draws.flatMap(({ auditors }) => auditors.map(({ server }) => server)));
  if (!servers.size) return h("p", { class: "muted" }, hasEvents ? whyNobody(task, draws) : "Asking the node.");
  const isChecker = (server) => draws.some(({ number, auditors }) => number === 0 && auditors.some((each) => each.server === server));
  const finding = (server) => {
    const filed = dataOf("AuditFiled").findLast(({ auditor }) => auditor === server);
    if (filed) return filed.result_digest === task.result?.result_digest ? "got the same result" : "did not get the same result";
    if (dataOf("AuditMissed", "AuditDropped").some(({ auditor }) => auditor === server)) return "gave no answer";
    if (isChecker(server) && draws.some(({ number }) => number > 0)) return "did not confirm it"; // a dissent has no event
    return task.state === "DONE" ? "has not answered yet" : "has no result on the ledger";
  };
  return factList([...servers].map((server) => [isChecker(server) ? "Checker" : "Auditor", [serverLink(server), ` ${finding(server)}`]]));
}

function whyNobody({ offer, state, result }, draws) {
  if (draws.length) return "Nobody. The result is its server's word.";
  if (!["OPEN", "ASSIGNED", "DONE"].includes(state)) return result ? "Nobody." : "Nobody: there is no result.";
  return offer.flags & VERIFY ? "Its user has asked for a check. The checkers are shown once there is a result." : "Its user has asked for no check. It may be drawn for an audit.";
}
