// The two checks of a result: the certificates that a quorum signed, and the audits that computed it again.

import { append, copyableHex, h, link, taskLink, timeElement } from "../dom.js";
import { fetchValidators } from "../ledger/validators.js";
import { LieButton } from "../lie/button.js";
import { blockLink, linkList, serverLink } from "../links.js";
import { Problem } from "../platform.js";
import { decodeSignatures } from "../task/signatures.js";
import { pageHead, sendOne, showList, showRecord, stopAll, subPages, TASK_PAGES } from "./pages.js";

export const mount = (root, platform, params) => (params.route === "audits" ? mountAudits : mountResults)(root, platform, params);

function mountResults(root, platform, params) {
  const validators = [];
  let certificates = new Map(); // of the tasks that are shown
  const fetchCertificate = async (id, signal) => {
    const proofs = await platform.get(`/v1/tasks/${id}/proof`, { signal }).catch((error) => {
      if (!(error instanceof Problem)) throw error;
      return { items: [] }; // its blocks are no longer stored
    });
    for (const { epoch } of proofs.items) validators[epoch] ??= await fetchValidators(platform, epoch, signal);
    return decodeSignatures({ proofs, validators }).certificates.findLast(({ name }) => name === "RESULT_HASH");
  };
  append(root, pageHead("Certified results", "A quorum of servers signs the hash of each result. That proves what its server reported; only a check or an audit shows that it is right."), subPages(TASK_PAGES, "results"));
  return stopAll(showList(root, platform, params, {
    name: "results", path: "/v1/tasks", limit: 12, caption: "The results of the newest tasks", empty: ["No task yet. ", sendOne(), "."],
    headings: ["Task", "Run by", "Hash of the result", "Reported in", "Signed by"],
    async complete(tasks, signal) {
      const found = new Map();
      for (const { id, result } of tasks) if (result) found.set(id, certificates.get(id) ?? await fetchCertificate(id, signal));
      certificates = found;
    },
    cells({ id, executor, result, state }) {
      const certificate = certificates.get(id);
      return [taskLink(id), executor === null ? "" : serverLink(executor), result ? copyableHex(result.result_digest, "result's hash") : state === "OPEN" || state === "ASSIGNED" ? "not yet" : "no result",
        certificate ? blockLink(certificate.height) : "", linkList(certificate?.signers ?? [], serverLink)];
    },
  }));
}

function mountAudits(root, platform, params) {
  const lie = new LieButton(platform);
  append(root, pageHead("Audits", "Besides the check that each result gets by default, other servers compute a sample again. If they outvote a server, its user pays nothing and the server is fined.", " ", lie.element), subPages(TASK_PAGES, "audits"));
  return stopAll(lie,
    showRecord(root, platform, "/v1/info", ({ params: { audit_bps } }) => h("p", {}, `The ledger draws ${audit_bps / 100} % of the repeatable results at random, and more of a server whose stake is small for its work. A result is also audited if its checker disagrees or is silent, if its user disputes it, or if its draw comes late, as it often does on a busy machine. Native Python runs may differ without a lie: nobody is fined for them, and they are counted here only if confirmed.`)),
    showList(root, platform, params, {
      name: "audits", path: "/v1/audits", caption: "Verdicts, newest first",
      empty: ["No audit yet. Send a task, for example with ", h("code", {}, "edgora submit"), "."],
      headings: ["Task", "Verdict", "Run by", "The majority", "Outvoted", "When", "On the ledger"],
      cells: ({ task, upheld, executor, agreeing, against, time_ms, height }) => [
        taskLink(task), upheld ? h("span", { class: "tag", "data-kind": "good" }, "confirmed") : link(`#/lie/${task}`, "refuted", { class: "tag", "data-kind": "bad" }), executor === null ? "" : serverLink(executor),
        linkList(agreeing, serverLink), against.length ? linkList(against, serverLink) : "nobody", timeElement(time_ms), blockLink(height),
      ],
    }));
}
