// The page of one round: the winner and why it won, all proposals, each task's server and the alternatives to it, and
// the instance (tasks and servers) that the allocators were given. "Ordered" means included in a block.

import { append, copyableHex, factList, formatDuration, formatFinePrice, formatFuel, formatInteger,
  formatBytes, formatCount, formatSpeed, h, link, money, setChildren, table, taskLink, timeWithUtc, withAmounts } from "../dom.js";
import { accountLink, nodeLink, serverLink } from "../links.js";
import { getFromAllNodes, Poller } from "../requests.js";
import { bars } from "../plot.js";
import { formatGainOverGreedy, formatPercent, weiToGwei } from "./amounts.js";
import { coresText, fineAsk, finePrice } from "./terms.js";
import { policyText, winnerText } from "./rounds.js";

const POLL_MS = 1_000;

export function mountRound(root, platform, params) {
  const number = Number(params.id);
  const valid = params.id !== null && Number.isSafeInteger(number) && number >= 0;
  append(root, h("p", {}, link("#/market", "Market")), h("h1", {}, valid ? `Round ${number}` : "No such round"));
  if (!valid) {
    append(root, h("p", {}, "A round is named by its number."));
    return () => {};
  }
  const body = h("div", {}, h("p", {}, "Asking the node."));
  append(root, h("p", { class: "tools" }, number > 1 ? link(`#/round/${number - 1}`, "round before") : null, " ", link(`#/round/${number + 1}`, "round after")), body);
  let shownKey = "";
  const poller = new Poller(POLL_MS, async (signal) => {
    const path = `/v1/allocations/${number}`;
    let round;
    try {
      round = await platform.get(path, { signal });
    } catch (error) {
      if (error.status !== 404) throw error;
      setChildren(body, h("p", {}, `${error.message}.`));
      return;
    }
    // Each node knows only which of its own allocators made no proposal.
    const skipped = (await getFromAllNodes(platform, path, signal)).flatMap(({ index, value }) => value.skipped.map((item) => ({ node: index, ...item })));
    const key = JSON.stringify([round.closed_ms, round.proposals.length, skipped.length]);
    if (key === shownKey) return;
    shownKey = key;
    setChildren(body, roundSections(round, skipped));
  });
  return () => poller.stop();
}

function roundSections(round, skipped) {
  const closed = round.closed_ms !== null;
  return [
    closed ? h("p", {}, `A round gives waiting tasks to servers. The plan of ${winnerText(round)} was taken:`) : null,
    h("p", { class: "verdict" }, withAmounts(round.verdict?.sentence ?? "The round is open: proposals are being taken.")),
    factList([
      ["opened", [timeWithUtc(round.opened_ms), " in ", link(`#/block/${round.opened_height}`, `block ${round.opened_height}`)]],
      ["closed", closed ? [timeWithUtc(round.closed_ms), " in ", link(`#/block/${round.closed_height}`, `block ${round.closed_height}`)] : "not yet"],
      ["winner", winnerText(round)], ["value", closed ? money(round.value) : null],
      ["greedy's value", closed ? money(round.greedy_value) : null], ["against greedy", closed ? formatGainOverGreedy(round.value, round.greedy_value) : null],
      ["proven bound", closed ? (round.bound === null ? "no proposal proved one" : money(round.bound)) : null],
      ["of the bound", closed && round.bound !== null ? formatPercent(round.value, round.bound) : null],
      ["asked about", `${formatCount(round.tasks, "task")}, ${formatCount(round.servers, "server")}`], ["instance", copyableHex(round.digest, "instance digest")],
    ]),
    closed ? valuePlot(round) : null,
    h("h2", {}, "Proposals"), proposalTable(round), skippedTable(skipped),
    h("h2", {}, "Where the tasks went"),
    round.choices.length ? round.choices.map((choice) => choiceTable(choice)) : h("p", {}, closed ? "No task was in the round when it closed." : "Known when the round closes."),
    h("h2", {}, "What the allocators were given"), instanceTables(round.instance),
  ];
}

function valuePlot(round) {
  const accepted = round.proposals.filter((proposal) => proposal.accepted);
  const entries = [
    ["greedy (built in)", round.greedy_value], ...accepted.map(({ policy, validator, value }) => [`${policy}, node ${validator}`, value]),
    ...(round.bound === null ? [] : [["proven bound", round.bound]]),
  ];
  return bars({
    title: `Utility of the plans of round ${round.round}`, xLabel: "plan", yLabel: "utility, gwei", unit: "gwei",
    names: entries.map(([name]) => name), series: [{ name: "utility", values: entries.map(([, value]) => weiToGwei(value)) }],
    csv: { name: `round-${round.round}.csv`, headings: ["plan", "value_wei"], rows: () => entries },
  }).element;
}

function proposalTable({ proposals: submitted }) {
  if (!submitted.length) return h("p", {}, "None has reached the ledger.");
  return table("All that were ordered", ["Node", "Policy", "Outcome", { text: "Value", class: "num" }, { text: "Proven bound", class: "num" },
    { text: "Solver time", class: "num" }, "Why it was refused"], submitted.map((proposal) => (proposal.accepted
    ? [nodeLink(proposal.validator), proposal.policy, "accepted", money(proposal.value),
      proposal.bound === null ? "none" : money(proposal.bound), formatDuration(proposal.solver_ms), ""]
    : [nodeLink(proposal.validator), proposal.policy, "refused", "", "", "", h("span", { title: proposal.reason.code }, withAmounts(proposal.reason.sentence))])));
}

function skippedTable(skipped) {
  if (!skipped.length) return null;
  return table("Allocators that made no proposal", ["Node", "Policy", "Why"],
    skipped.map(({ node, policy, reason }) => [nodeLink(node), policyText(policy), h("span", { title: reason.code }, reason.sentence)]));
}

function choiceTable({ task, server, alternatives }) {
  return h("div", { class: "choice" },
    h("p", {}, taskLink(task), server === null ? " went nowhere in this round." : [" went to ", serverLink(server), "."]),
    alternatives.length ? table("The best alternatives, and what made them worse", ["Server", { text: "Worth", class: "num" }, "Why not"],
      alternatives.map((alternative) => [serverLink(alternative.server), money(alternative.value),
        h("span", { title: alternative.reason.code }, withAmounts(alternative.reason.sentence))])) : h("p", { class: "muted" }, "There was no alternative."));
}

function instanceTables(instance) {
  if (!instance) return h("p", {}, "This node no longer has it.");
  return [
    table("Tasks, in order of arrival", ["Task", "Device", "Source", { text: "Fuel limit", class: "num" },
      { text: "Price, gwei/Mfuel", class: "num" }, { text: "Input", class: "num" }, "Deadline"], instance.tasks.map((task) => [
      taskLink(task.offer_id), accountLink(task.ue), serverLink(task.source), formatFuel(task.fuel_limit),
      formatFinePrice(finePrice(task)), formatBytes(task.input_octets + (task.file_bytes ?? 0)), timeWithUtc(task.deadline_ms),
    ])),
    table("Servers", ["Server", { text: "Speed", class: "num" }, { text: "Cores", class: "num" },
      { text: "Slots", class: "num" }, { text: "Ask, gwei/Mfuel", class: "num" },
      { text: "Capacity, fuel", class: "num" }, { text: "Credit, fuel", class: "num" }, { text: "Used, fuel", class: "num" }], instance.servers.map((server) => [
      serverLink(server.id), formatSpeed(server.speed), coresText(server.cores), server.slots, formatFinePrice(fineAsk(server)),
      formatInteger(server.capacity), formatInteger(server.credit), formatInteger(server.used),
    ])),
  ];
}
