// The "Fuel and money" section of a task: the ledger's exact amounts, and how each is calculated (market.md 6).

import { factList, formatFuel, formatGwei, formatInteger, formatWei, h } from "../dom.js";

export const WEI_PER_PRICE_UNIT = 1000n; // a price of 1 gwei per Mfuel is 1000 wei per fuel

// `round` allocated the task, and `info` describes the platform; either may be missing. The source, the server that
// took the upload, gets `lambda_bps` basis points of the cost.
export function drawMoney({ task, events, round, info }) {
  const { offer } = task;
  const final = events.find((event) => event.type === "TaskFinal")?.data;
  const settled = events.find((event) => event.type === "TaskSettled")?.data;
  const refunded = events.find((event) => event.type === "TaskRefunded")?.data;
  const price = BigInt(offer.price);
  const maxFuelCost = BigInt(offer.fuel_limit) * price * WEI_PER_PRICE_UNIT;
  // Wei reserved for gas, in case the task is settled in a batch of its own.
  const gas = BigInt(info?.params.gas_price ?? 0) ? BigInt(task.maximum) - maxFuelCost : 0n;
  const fuelUsed = task.result?.fuel_used ?? null;
  const ask = round?.instance?.servers.find((server) => server.id === task.executor)?.ask;
  const amountLines = (value) => [h("b", { "data-wei": String(value) }, formatWei(value)), h("br"), h("span", { class: "muted" }, formatGwei(value))];
  const costFormula = () => formulaLine(`${formatInteger(fuelUsed)} fuel x ${formatInteger(offer.price)} x 1000`, BigInt(fuelUsed) * price * WEI_PER_PRICE_UNIT, final.amount);
  return factList([
    ["Fuel limit", formatFuel(offer.fuel_limit)],
    ["Fuel used", fuelUsed === null ? "not run yet" : [formatFuel(fuelUsed),
      h("span", { class: "muted" }, ` (${((100 * fuelUsed) / offer.fuel_limit).toFixed(1)} % of the limit)`)]],
    ["Price", [`${formatInteger(offer.price)} gwei/Mfuel`, ask === undefined ? null : h("span", { class: "muted" }, `; server ${task.executor} asked ${formatInteger(ask)}`)]],
    ["Reserved", [amountLines(task.maximum),
      formulaLine(`${formatInteger(offer.fuel_limit)} fuel x ${formatInteger(offer.price)} x 1000${gas ? ` + ${formatWei(gas)} for gas` : ""}`, maxFuelCost + gas, task.maximum)]],
    ["Cost", final ? [amountLines(final.amount), fuelUsed === null ? null : costFormula()] : "none yet"],
    ["To the executor", final ? amountLines(final.executor_share) : null],
    ["To the source", final ? [amountLines(final.source_share),
      info ? formulaLine(`floor(cost x ${info.params.lambda_bps} / 10,000)`, (BigInt(final.amount) * BigInt(info.params.lambda_bps)) / 10_000n, final.source_share) : null] : null],
    ["For settling", BigInt(task.settling ?? 0) ? amountLines(task.settling) : null],
    ["Paid on the chain", settled ? amountLines(settled.paid) : null],
    ["Free again", settled ? amountLines(settled.free) : refunded ? amountLines(refunded.wei) : null],
  ], { id: "money" });
}

// Show `formula`, with a warning if its result `computed` differs from the ledger's amount.
function formulaLine(formula, computed, ledgerAmount) {
  const agrees = computed === BigInt(ledgerAmount);
  return [h("br"), h("small", { class: agrees ? "muted" : "disagrees" }, `= ${formula}${agrees ? "" : `, which is ${formatWei(computed)} here: the figures disagree`}`)];
}
