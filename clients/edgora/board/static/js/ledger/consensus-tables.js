// Tables of the ledger's rare events: view changes with their reasons, checkpoints, and evidence against validators.
// Each `rest.X` is a reply type of wire/rest. `index` is the node that gave the reply.

import { copyableHex, h, link, setChildren, setText, table, timeWithUtc } from "../dom.js";
import { blockLink, nodeLink } from "../links.js";
import { LiveTable } from "../live-table.js";

// A table of the views that each validator left and entered, merged over all nodes, newest first.
export class ViewChangeTable {
  constructor() {
    this.summary = h("p", {}, "");
    this.table = new LiveTable("Views that were left and entered, as each node saw it (since its start)", ["When", "Node", "Step", "Reason", "What happened"], {
      empty: "No view was left since the nodes started: one primary has served all along.", class: "views",
    });
    this.element = h("div", {}, this.summary, this.table.element);
  }

  // histories: [{index, value: rest.ViewHistory}]
  show(histories) {
    if (!histories.length) return;
    setText(this.summary, histories.map(({ value }) => `Node ${value.server} is in view ${value.view}${value.view_active ? "" : " (not active)"}, primary ${value.primary}`).join("; ") + ".");
    const steps = histories.flatMap(({ value }) => value.items.map((step) => ({ node: value.server, ...step })));
    steps.sort((a, b) => b.at_ms - a.at_ms || b.node - a.node);
    this.table.show(steps.map((step) => ({
      key: `${step.node} ${step.at_ms} ${step.step} ${step.view}`, version: "", attrs: { "data-step": step.step },
      cells: () => [timeWithUtc(step.at_ms), nodeLink(step.node), step.step === "LEFT" ? "left" : "entered",
        step.reason || (step.asked.length ? `asked for by nodes ${step.asked.join(", ")}` : ""), [step.sentence, step.height ? ["; drawn with ", blockLink(step.height)] : null]],
    })));
  }
}

export class CheckpointTable {
  constructor() {
    this.summary = h("p", {}, "");
    this.table = new LiveTable("States that a quorum signed", [{ text: "Height", class: "num" }, "Stable at", "Signed by", "State root", "Block"],
      { empty: "none since the node's start", class: "checkpoints" });
    this.element = h("div", {}, this.summary, this.table.element);
  }

  // checkpoints: rest.CheckpointList
  show(checkpoints) {
    setText(this.summary, `${checkpoints.stable ? `The stable checkpoint is height ${checkpoints.stable}` : "There is no stable checkpoint yet"}; the next is due at height ${checkpoints.next}, one every ${checkpoints.every} blocks. A node that was away for longer than its peers keep blocks starts from the newest.`);
    this.table.show(checkpoints.items.map((item) => ({
      key: item.height, version: item.state_root,
      cells: () => [link(`#/block/${item.height}`, String(item.height)), timeWithUtc(item.stable_ms),
        `nodes ${item.signers.join(", ")}`, copyableHex(item.state_root, "state root"), copyableHex(item.block_hash, "block hash")],
    })));
  }
}

export class EvidenceTable {
  constructor() {
    this.findings = h("div", {}, h("p", {}, "Asking the nodes."));
    this.element = h("div", {}, h("p", { class: "muted" }, "This is about votes on blocks. Servers that gave false results are listed under ", link("#/audits", "Audits"), "."), this.findings);
  }

  // lists: [{index, value: rest.EvidenceList}]
  show(lists) {
    if (!lists.length) return;
    const heldEvidence = new Map();
    for (const { index, value } of lists) {
      for (const item of value.held) {
        const key = `${item.server} ${item.offence}`;
        if (!heldEvidence.has(key)) heldEvidence.set(key, { item, holders: [] });
        heldEvidence.get(key).holders.push(index);
      }
    }
    const onLedger = lists[0].value.items;
    const contentKey = JSON.stringify([[...heldEvidence].map(([key, { holders }]) => [key, holders]), onLedger]);
    if (contentKey === this.shownKey) return;
    this.shownKey = contentKey;
    if (!heldEvidence.size && !onLedger.length) {
      setChildren(this.findings, h("p", {}, "None: no node holds two signed messages of one validator that contradict each other, and the ledger has none."));
      return;
    }
    setChildren(this.findings,
      heldEvidence.size ? table("Held by the nodes: two signed items that no correct validator signs both; each proves itself",
        ["Accused", "Offence", "In words", "Held by", "Proof"],
        [...heldEvidence.values()].map(({ item, holders }) => [nodeLink(item.server), item.offence,
          item.sentence, `nodes ${holders.join(", ")}`, copyableHex(item.proof, "proof")])) : null,
      onLedger.length ? table("On the ledger", [{ text: "Height", class: "num" }, "Kind", "Accused", "Payload"],
        onLedger.map((item) => [link(`#/block/${item.height}`, String(item.height)), item.kind,
          item.accused === null ? "in the payload" : nodeLink(item.accused), copyableHex(item.payload, "payload")])) : null);
  }
}
