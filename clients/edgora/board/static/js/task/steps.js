// A task's seven steps, each with one sentence. The ledger's own stages (stages.js) are folded under their step.

import { capitalize, formatBytes, formatDuration, formatFuel, formatGwei, h, setChildren, setText } from "../dom.js";
import { STEP_TITLES } from "../city/steps.js";
import { kernelName, programOf } from "../kernel-names.js";
import { deviceName, serverList, withLinks } from "../links.js";
import { UNPAID_STATES } from "./loader.js";
import { drawStages } from "./stages.js";

// The stages of each step, by their keys without an event's id.
const STAGES = [
  ["sealed"], ["ordered"], ["opened", "allocated", "reopened"], ["forwarded", "done", "cancelled"], ["filed"],
  ["drawn", "undrawn", "disputed", "audit", "missed", "dropped", "timed", "verdict", "auditors", "repaid", "final"],
  ["frozen", "certified", "requeued", "paid", "ended", "refunded"],
];

// Each returns {text, isBad}, or null while the task has not got so far. `last(type)` is the newest such event's data.
const SENTENCES = [
  ({ offer }) => ({ text: `${deviceName(offer.ue)} encrypted ${formatBytes(offer.input_octets)} for server ${offer.source}.` }),
  ({ offer, maximum }) => ({ text: `The validators agreed on its offer for ${kernelName(programOf(offer))}, and reserved ${formatGwei(maximum)}.` }),
  ({ executor, round, reopened }) => executor !== null && { text: `Round ${round} gave it to server ${executor}${reopened ? ", after another attempt had failed" : ""}.` },
  ({ result, executor }) => result && { text: `Server ${executor} used ${formatFuel(result.fuel_used)}${result.code === "OK" ? "" : `, and ended with ${result.code}`}.`, isBad: result.code !== "OK" },
  ({ result }, last, signed) => {
    const signers = signed.certificates.findLast(({ name }) => name === "RESULT_HASH")?.signers;
    return result && signers !== undefined && { text: `${signers ? capitalize(serverList(signers)) : "A quorum"} signed the result's hash.` };
  },
  ({ executor }, last) => {
    const [draw, verdict] = [last("AuditDrawn"), last("Verdict")];
    if (!verdict && draw?.number === 0) return { text: `It is checked by ${serverList(draw.auditors.map(({ server }) => server))}, with a run at the same time.` };
    if (!verdict) return draw && { text: draw.audited ? `It was drawn for an audit by ${serverList(draw.auditors.map(({ server }) => server))}.` : "It was not drawn for an audit." };
    const auditors = capitalize(serverList(verdict.agreeing.filter((server) => server !== executor)));
    const fined = verdict.penalties.filter(({ server }) => server === executor).reduce((sum, { wei }) => sum + BigInt(wei), 0n);
    return verdict.upheld ? { text: `${auditors} ran it ${draw?.number === 0 ? "too" : "again"}, and confirmed the result.` }
      : { text: `${auditors} ran it again, and outvoted server ${executor}, which is fined ${formatGwei(fined)}.`, isBad: true };
  },
  (task, last) => {
    const [settled, ended] = [last("TaskSettled"), last("TaskEnded")];
    if (settled) return { text: `Batch ${settled.batch_id} took ${formatGwei(settled.paid)} from the deposit, for the servers.` };
    return ended && { text: `The user paid nothing. ${capitalize(ended.reason.sentence)}.`, isBad: true };
  },
];

const titlesOf = ({ state }) => (UNPAID_STATES.has(state) ? STEP_TITLES.with(-1, state === "REFUNDED" ? "Refunded" : "Not paid") : STEP_TITLES);

// Return the list, which `updateSteps` fills. What a reader can press or unfold stays in the page while data arrives,
// because a click on an element that is replaced meanwhile is lost.
export function createSteps() {
  return h("ol", { class: "task-steps", id: "steps" }, STEP_TITLES.map((_, step) =>
    h("li", { "data-step": step + 1 }, h("details", {}, h("summary", {}, h("b"), h("span", { class: "muted" })), h("div")), h("p"))));
}

export function updateSteps(list, { task, events, hasEvents, isFinished, proofs }, signed, stages) {
  const last = (type) => events.findLast((event) => event.type === type)?.data;
  const hasEnded = Boolean(last("TaskEnded") ?? last("TaskSettled"));
  const untold = (step) => {
    const awaitsProof = STAGES[step].includes("filed") && task.result;
    if (!hasEvents || (awaitsProof && proofs === null)) return "Asking the node.";
    if (hasEnded ? awaitsProof : isFinished) return "This node has no record of it.";
    return hasEnded ? "Did not take place." : "Not yet.";
  };
  const drawn = drawStages(stages);
  titlesOf(task).forEach((title, step) => {
    const told = SENTENCES[step](task, last, signed);
    const own = stages.filter(({ key }) => STAGES[step].includes(key.split("-")[0]));
    const atMs = own.findLast(({ at }) => at !== null)?.at ?? null;
    const item = list.children[step];
    const [{ children: [{ children: [heading, took] }, folded] }, sentence] = item.children;
    item.dataset.state = !told ? "open" : told.isBad ? "bad" : "done";
    setText(heading, title);
    setText(took, told && atMs > task.opened_ms ? ` after ${formatDuration(atMs - task.opened_ms)}` : "");
    setChildren(folded, own.length ? h("ol", { class: "stages" }, own.map((stage) => drawn.get(stage))) : h("p", { class: "muted" }, hasEvents ? "The ledger has nothing on this step." : "Asking the node."));
    setChildren(sentence, told ? withLinks(told.text) : untold(step));
  });
}
