// The visitor's key and balance: save or restore the key, use it in a terminal, deposit from a wallet, and withdraw.

import { capitalize, copyableCommand, copyableHex, download, formatMoney, h, setChildren, setText, timeElement } from "../dom.js";
import { accountLink } from "../links.js";
import { addChain } from "./browser-wallet.js";
import { errorText } from "./failure.js";

const DEPOSIT_WEI = 10n ** 16n;
const MAX_KEY_BYTES = 65_536; // a key file has about 3,000, and a wrong one may be a film

export class AccountPanel {
  constructor(platform, client) {
    this.client = client; // calls the web worker that holds the key
    this.isDevelopment = platform.config.development;
    this.balanceText = h("span");
    this.address = h("span");
    this.errorLine = h("p", { class: "try-fault", role: "alert" });
    this.keyInput = h("input", { type: "file", id: "try-key", onchange: () => this.#restoreKey() });
    this.exitNote = h("p");
    this.exitButton = h("button", { type: "button", hidden: true, onclick: () => this.#callWorker(this.nextExitStep) });
    const amount = formatMoney(DEPOSIT_WEI);
    this.element = h("details", { class: "account", ontoggle: () => this.refresh() },
      h("summary", {}, "Your key and money: ", this.balanceText),
      h("p", {}, "The key was made in this browser and stays here. Whoever has it can spend the money. ", this.address),
      h("div", { class: "slip-actions" },
        h("button", { type: "button", onclick: () => this.#saveKey() }, "Save the key"),
        h("span", { class: "pick" }, this.keyInput, h("label", { for: "try-key", class: "button" }, "Use a saved key")),
        platform.config.chain_rpc ? h("button", { type: "button", onclick: () => this.#addChain(platform) }, "Add the chain to a wallet") : null,
        h("button", { type: "button", onclick: () => this.deposit(DEPOSIT_WEI) }, `Deposit ${amount} from a wallet`),
        this.exitButton),
      this.exitNote,
      this.errorLine, h("p", {}, "In a terminal the same key works:"), copyableCommand("chmod 600 ue.key; edgora submit photo.png --key ue.key"));
  }

  async refresh() {
    const { address } = await this.client.ready;
    // If the request fails, the page's banner reports it.
    const { free } = await this.client.call("balance").catch(() => ({}));
    if (free === undefined) return;
    setText(this.balanceText, !this.isDevelopment ? formatMoney(free) : free ? `${formatMoney(free)} of play money` : "play money comes by itself");
    if (!this.address.hasChildNodes()) this.address.append(accountLink(address), " ", copyableHex(address, "address"));
    if (this.element.open) await this.#showWithdrawal();
  }

  // Show the deposit on the chain and the next step: request an exit, then withdraw from `freeAtMs` on.
  async #showWithdrawal() {
    const { deposit, freeAtMs } = await this.client.call("exitStatus").catch(() => ({ deposit: 0n, freeAtMs: null }));
    this.nextExitStep = freeAtMs === null ? "requestExit" : "withdraw";
    this.exitButton.hidden = !deposit;
    setText(this.exitButton, freeAtMs === null ? `Take ${formatMoney(deposit)} out` : `Have ${formatMoney(deposit)} paid to your address`);
    setChildren(this.exitNote, ...(freeAtMs === null ? [] : ["Your deposit pays no new task. It is free from ", timeElement(freeAtMs), " on."]));
  }

  // Deposit `wei` from the browser's wallet. Resolve to true on success.
  deposit(wei) {
    return this.#callWorker("deposit", wei);
  }

  #addChain(platform) {
    return this.#attempt(async () => {
      await this.client.ready;
      await addChain(platform, await this.client.call("chainId"));
    });
  }

  #callWorker(method, ...args) {
    return this.#attempt(() => this.client.call(method, ...args));
  }

  async #attempt(step) {
    setText(this.errorLine, "");
    try {
      await step();
      await this.refresh();
      return true;
    } catch (error) {
      this.element.open = true;
      setText(this.errorLine, errorText(error));
      return false;
    }
  }

  async #saveKey() {
    download("ue.key", await this.client.call("key"));
  }

  async #restoreKey() {
    const [file] = this.keyInput.files;
    if (!file) return;
    this.keyInput.value = ""; // so that the same file can be chosen again
    try {
      await this.client.call("restore", await file.slice(0, MAX_KEY_BYTES).text());
      location.reload(); // show the restored key's tasks and balance
    } catch (error) {
      setText(this.errorLine, error.field === "key" ? `${capitalize(error.message)}. Your key is unchanged. Choose a file that “Save the key” has made.` : errorText(error));
    }
  }
}
