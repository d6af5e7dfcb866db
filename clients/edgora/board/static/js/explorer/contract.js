// The page of the contract: the money that it holds, and each function that changes it, with its calls and their gas.

import { append, copyableHex, factList, formatCount, formatInteger, h, money, table } from "../dom.js";
import { chainTxLink, linkList } from "../links.js";
import { breakEven } from "./gas.js";
import { pageHead, PAYMENT_PAGES, showRecord, stopAll, subPages } from "./pages.js";

const PURPOSES = new Map(Object.entries({
  settle: "pays a batch that a quorum has signed, and takes its fines", deposit: "takes a user's deposit", depositFor: "takes a deposit for a user",
  register: "takes a server's stake", open: "locks money for one task", refund: "returns a lock", withdraw: "pays a server its earnings",
  requestExit: "announces a withdrawal", requestExitFor: "announces a withdrawal", finishExit: "pays a deposit out",
  slash: "takes the stake of a validator that voted twice", advanceEpoch: "installs new validators",
}));
const HOLDINGS = [
  ["total", "It holds", "in all"], ["deposits", "Deposits", "of users, and the pool of rewards"], ["stakes", "Stakes", "of servers, from which fines are paid"],
  ["earnings", "Earnings", "that servers have not withdrawn"], ["burnt", "Burnt", "fines that nobody gets"],
];

export function mount(root, platform) {
  append(root, pageHead("The contract", "This Solidity program on Ethereum holds all the money, and pays only what a quorum has signed."), subPages(PAYMENT_PAGES, "contract"));
  let contract = null;
  return stopAll(showRecord(root, platform, "/v1/contract/use", async (use, signal) => {
    contract ??= await platform.get("/v1/contract", { signal });
    const settle = use.functions.find(({ name }) => name === "settle");
    const meanGas = settle && Math.round(settle.gas_used / settle.calls);
    return [
      use.money ? drawMoney(use.money) : h("p", { class: "muted" }, "The chain has not told the contract's money yet."),
      drawFunctions(contract.abi, use),
      settle ? h("p", { id: "break-even" }, await breakEven(platform, meanGas, "An average batch", signal)) : null,
      factList([["Address", copyableHex(contract.address, "contract's address")], ["Ethereum chain id", contract.chain_id], ["Money as of", use.money && `Ethereum block ${formatInteger(use.money.block)}`]]),
    ];
  }));
}

const drawMoney = (held) => h("ul", { class: "holdings" }, HOLDINGS.map(([key, title, words]) =>
  h("li", { class: "panel", "data-holding": key }, h("span", {}, title), " ", money(held[key], "b"), " ", h("small", { class: "muted" }, words))));

function drawFunctions(abi, { functions, uncounted, searching }) {
  const called = functions.toSorted((a, b) => b.gas_used - a.gas_used);
  const changing = abi.filter(({ type, stateMutability }) => type === "function" && !["view", "pure"].includes(stateMutability));
  const unused = [...new Set(changing.map(({ name }) => name))].filter((name) => !called.some((use) => use.name === name));
  const numbers = ["Calls", "Mean gas", "Least", "Most"].map((text) => ({ text, class: "num" }));
  const rows = called.map(({ name, calls, gas_used, least_gas, most_gas, newest }) => [
    h("code", {}, name), PURPOSES.get(name) ?? "", ...[calls, Math.round(gas_used / calls), least_gas, most_gas].map(formatInteger), linkList(newest, chainTxLink),
  ]);
  return [
    table(`The functions that were called, and the gas that they really used${uncounted ? `; ${formatCount(uncounted, "other transaction")} not counted` : ""}`,
      ["Function", "What it does", ...numbers, "Recent calls"], rows, { class: "functions" }),
    h("p", { class: "muted wide", id: "unused-functions" }, searching ? "This node is still looking for calls, so the table may lack some."
      : ["This node has found no call of ", linkList(unused, (name) => h("code", {}, name)), ". ", h("code", {}, "edgora gas"), " measures those too."]),
  ];
}
