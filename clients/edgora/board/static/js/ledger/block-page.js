// The page of one block: its header, its certificate's signers, and its transactions by kind with their outcomes.

import { append, copyableHex, factList, formatInteger, h, link, setChildren, table, timeWithUtc } from "../dom.js";
import { Poller } from "../requests.js";
import { kindCountsText } from "./block-list.js";

const POLL_MS = 1_000;
const KIND_DESCRIPTIONS = {
  ADVERT: "servers' speeds and prices", TASK: "tasks offered", ALLOCATION: "plans proposed for a round", RESULT_HASH: "results filed", SETTLEMENT: "batches to be paid",
  CHAIN_FACT: "what validators saw on the chain", RECONFIG: "changes of the validator set",
  EVIDENCE: "evidence of misbehaviour", NOOP: "nothing", DRAW: "audit draws", CANCEL: "tasks called off",
};

export function mountBlock(root, platform, params) {
  const height = Number(params.id);
  const body = h("div", {}, h("p", {}, "Asking the node."));
  const title = Number.isSafeInteger(height) && height >= 0 && params.id !== null ? `Block ${height}` : "No such block";
  append(root, h("p", {}, link("#/ledger", "Ledger")), h("h1", {}, title));
  if (title === "No such block") {
    append(root, h("p", {}, "A block is named by its height, a whole number."));
    return () => {};
  }
  append(root, h("p", { class: "tools" }, height > 1 ? link(`#/block/${height - 1}`, "block before") : null, " ", link(`#/block/${height + 1}`, "block after")), body);
  let shownKey = "";
  const repeat = new Poller(POLL_MS, async (signal) => {
    const [block, info] = await Promise.all([fetchBlock(platform, height, signal), platform.get("/v1/info", { signal })]);
    const key = JSON.stringify([block.missing, block.certified, block.signers]);
    if (key === shownKey) return;
    shownKey = key;
    setChildren(body, block.missing ? h("p", {}, block.missing) : blockSections(block, info));
    if (block.signers?.length) repeat.stop(); // a block with its own certificate no longer changes
  });
  return () => repeat.stop();
}

async function fetchBlock(platform, height, signal) {
  try {
    return await platform.get(`/v1/blocks/${height}`, { signal });
  } catch (error) {
    if (error.status !== 404) throw error;
    return { missing: `${error.message}.` };
  }
}

function blockSections(block, info) {
  const { header } = block;
  const nodes = info.validators.map((_, index) => index);
  const kinds = new Map();
  block.txs.forEach((tx, index) => {
    if (!kinds.has(tx.kind_name)) kinds.set(tx.kind_name, []);
    kinds.get(tx.kind_name).push([tx, block.receipts[index]]);
  });
  const counts = Object.fromEntries([...kinds].map(([name, items]) => [name, items.length]));
  return [
    h("h2", {}, "Certificate"),
    h("p", { class: "certificate" }, certificateText(block, nodes, info.quorum)),
    factList([
      ["committed", block.certified ? "certified" : "not certified yet"],
      ["ledger time", timeWithUtc(header.time_ms)], ["proposer", `node ${info.validators.indexOf(header.proposer)}`],
      ["transactions", kindCountsText(counts)], ["hash", copyableHex(header.hash, "hash")],
      ["parent", header.height > 1 ? [link(`#/block/${header.height - 1}`, String(header.height - 1)),
        " ", copyableHex(header.parent, "hash")] : copyableHex(header.parent, "hash")],
      ["transaction root", copyableHex(header.tx_root, "transaction root")],
      ["results of height", String(header.exec_height)], ["their state root", copyableHex(header.state_root, "state root")],
      ["state root after it", copyableHex(block.state_root, "state root")], ["epoch", String(header.epoch)],
    ]),
    h("h2", {}, "Transactions by kind"),
    kinds.size ? [...kinds].map(([name, items]) => transactionTable(name, items, info)) : h("p", {}, "None: the block certifies the results of earlier ones."),
  ];
}

function certificateText(block, nodes, quorum) {
  if (!block.signers.length) return block.certified ? "This block has no certificate of its own: that of a later block covers it, since blocks are linked by hash." : "No certificate covers this block yet.";
  const absent = nodes.filter((index) => !block.signers.includes(index));
  const absentNote = absent.length ? `; the vote of ${absent.length === 1 ? "node" : "nodes"} ${absent.join(", ")} is not in it: late or silent` : "";
  return `Voted in view ${block.view}: nodes ${block.signers.join(", ")} (${quorum} of ${nodes.length} are needed)${absentNote}.`;
}

function transactionTable(name, items, info) {
  const senderCell = (address) => {
    const index = info.validators.indexOf(address);
    return index < 0 ? copyableHex(address, "address") : `node ${index}`;
  };
  const refusedCount = items.filter(([, receipt]) => receipt.code !== 0).length;
  return [
    h("h3", {}, `${items.length} ${name}`, h("small", { class: "muted" }, ` ${KIND_DESCRIPTIONS[name] ?? ""}${refusedCount ? `; ${refusedCount} refused` : ""}`)),
    table(`${name} transactions of this block`,
      ["Hash", "Sender", { text: "Lane", class: "num" }, { text: "Sequence", class: "num" }, "Outcome", "In words"], items.map(([tx, receipt]) => [
      copyableHex(tx.hash, "transaction hash"), senderCell(tx.sender), formatInteger(tx.lane), formatInteger(tx.seq),
      receipt.code === 0 ? "accepted" : `refused: ${receipt.rule}`, receipt.code === 0 ? "" : receipt.sentence,
    ])),
  ];
}
