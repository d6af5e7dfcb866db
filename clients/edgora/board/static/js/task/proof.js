// The offline proof: a file that `edgora verify` checks while trusting only the genesis id.
//
// This page offers the proof but does not verify it. A server that sends a forged proof could also send a forged check.

import { copyableCommand, copyableHex, download, factList, h, setChildren, shortHex } from "../dom.js";
import { getWithRetry } from "../requests.js";
import { UNPAID_STATES } from "./loader.js";

const PROOF_NAMES = ["TASK", "RESULT_HASH", "SETTLEMENT"];

// Return the proof file's JSON text, as clients/edgora/client/proofs.py reads it. Throw if there is no result yet.
function proofDocument({ info, task, proofs, handovers }) {
  // The 64-bit nonce may have been parsed as a string (lossless-json.js). Write it as a JSON integer again,
  // and put that text in place of "OFFER" below. `salt` is null because only the UE knows it.
  const offer = JSON.stringify({ ...task.offer, long: task.offer.long ?? undefined }).replace(/"nonce":"(\d+)"/, '"nonce":$1');
  const itemsOf = (all = []) => all.filter((item) => PROOF_NAMES.includes(item.name)).map(({ name, kind, tx_hash, proof }) => ({ name, kind, tx_hash, proof }));
  const confirmations = itemsOf(proofs.confirmations);
  const proofFile = { version: 1, genesis: info.genesis, task: task.id, offer: "OFFER", cipher_digest: task.result.cipher_digest, salt: null,
    proofs: itemsOf(proofs.items), ...(handovers.length ? { handovers } : {}), ...(confirmations.length ? { confirmations } : {}) };
  return JSON.stringify(proofFile, null, 2).replace('"OFFER"', () => offer);
}

// Fetch the handovers, which prove each epoch's validators, up to the newest epoch that certified one of `proofs`.
async function fetchHandovers(platform, proofs) {
  const newestEpoch = Math.max(0, ...[...proofs.items, ...proofs.confirmations].map(({ epoch }) => epoch));
  const epochs = await Promise.all(Array.from({ length: newestEpoch }, (_, endedEpoch) => getWithRetry(platform, `/v1/epochs/${endedEpoch + 1}`)));
  return epochs.map(({ handover }) => handover);
}

function proofFileName(task) {
  return `task-${task.id.slice(2, 14)}.proof.json`;
}

export class ProofPanel {
  constructor(platform) {
    this.platform = platform;
    this.element = h("div", { id: "proof" });
    this.shownKey = "";
  }

  show({ task, proofs }) {
    const names = [...new Set((proofs?.items ?? []).map((item) => item.name))];
    const info = this.platform.info;
    const ready = Boolean(info && task.result?.cipher_digest && names.includes("TASK") && names.includes("RESULT_HASH"));
    const isUnpaid = UNPAID_STATES.has(task.state);
    const key = JSON.stringify([names, ready, isUnpaid, proofs === null, proofs?.confirmations?.length, task.result?.cipher_digest]);
    if (key === this.shownKey) return; // no redraw, so the buttons keep the focus
    this.shownKey = key;
    const saveButton = h("button", {
      type: "button", class: "primary", disabled: !ready, id: "proof-save",
      onclick: async () => download(proofFileName(task), proofDocument({ info, task, proofs, handovers: await fetchHandovers(this.platform, proofs) })),
    }, "Download the proof");
    setChildren(this.element,
      factList([
        ["Provable now", names.length ? names.join(", ") : proofs ? "nothing yet" : "asking a node"],
        ["Anchor", info ? ["genesis id ", copyableHex(info.genesis_id, "genesis id")] : null],
      ]),
      h("p", {}, ready || !isUnpaid ? saveButton : null, " ", ready || !proofs ? null : h("span", { class: "muted" }, notReadyReason(task, names))),
      ready && !names.includes("SETTLEMENT") ? h("p", { class: "muted" }, isUnpaid ? "It proves what the server reported, not that this is right. The task was not paid."
        : "The payment is not certified yet; a proof downloaded later holds it, too.") : null,
      ready ? howToVerify(task, info) : null);
  }
}

const howToVerify = (task, info) => [
  h("h3", {}, "Verify"),
  copyableCommand(`edgora verify ${proofFileName(task)} --genesis-id ${info.genesis_id}`, "verify command"),
  h("p", { class: "muted" },
    "It checks, offline, the quorum's signatures, the Merkle paths, the offer and the result against that genesis id. ",
    "This page does not: a check by code that the same server sent would prove little. ",
    "Compare the genesis id with one that you have from elsewhere."),
];

function notReadyReason(task, names) {
  if (!task.result && UNPAID_STATES.has(task.state)) return "The task ended without a result, so there is no proof to download.";
  if (!names.includes("TASK")) return "The task is not certified yet.";
  if (task.result && !task.result.cipher_digest) return `It ended with ${task.result.code}, which leaves no result to prove; its receipts are at /v1/tasks/${shortHex(task.id)}/proof.`;
  return "There is no certified result yet.";
}
