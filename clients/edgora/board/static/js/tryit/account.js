// The visitor's key and balance: save or restore the key, use it in a terminal, deposit from a wallet, and withdraw.

import { clear, command, digest, download, h, price, say, time } from "../dom.js";

const DEPOSIT_WEI = 10n ** 16n; // wei

export class Account {
  constructor(platform, desk) {
    this.desk = desk;
    this.play = platform.config.development;
    this.free = h("span");
    this.address = h("span");
    this.fault = h("p", { class: "try-fault", role: "alert" });
    this.restored = h("input", { type: "file", id: "try-key", onchange: () => this.#restoreKey() });
    this.leaving = h("p");
    this.leave = h("button", { type: "button", hidden: true, onclick: () => this.#callWorker(this.next) });
    const amount = price(DEPOSIT_WEI);
    this.element = h("details", { class: "account", ontoggle: () => this.refresh() },
      h("summary", {}, "Your key and money: ", this.free),
      h("p", {}, "The key was made in this browser and stays here. Whoever has it can spend the money. ", this.address),
      h("div", { class: "slip-actions" },
        h("button", { type: "button", onclick: () => this.#saveKey() }, "Save the key"),
        h("span", { class: "pick" }, this.restored, h("label", { for: "try-key", class: "button" }, "Use a saved key")),
        this.play ? null : h("button", { type: "button", onclick: () => this.deposit(DEPOSIT_WEI) }, `Deposit ${amount} from a wallet`),
        this.leave),
      this.leaving,
      this.fault, h("p", {}, "In a terminal the same key works:"), command("chmod 600 ue.key; edgora submit photo.png --key ue.key"));
  }

  async refresh() {
    const { address } = await this.desk.ready;
    // If the request fails, the banner reports it.
    const { free } = await this.desk.call("balance").catch(() => ({}));
    if (free === undefined) return;
    say(this.free, !this.play ? price(free) : free ? `${price(free)} of play money` : "play money comes by itself");
    if (!this.address.hasChildNodes()) this.address.append(digest(address, "address"));
    if (this.element.open) await this.#showWithdrawal();
  }

  // Show the deposit on the chain and the next step to withdraw it.
  async #showWithdrawal() {
    const { deposit, freeAtMs } = await this.desk.call("standing").catch(() => ({ deposit: 0n, freeAtMs: null }));
    this.next = freeAtMs === null ? "leave" : "withdraw";
    this.leave.hidden = !deposit;
    say(this.leave, freeAtMs === null ? `Take ${price(deposit)} out` : `Have ${price(deposit)} paid to your address`);
    clear(this.leaving, ...(freeAtMs === null ? [] : ["Your deposit pays no new task. It is free from ", time(freeAtMs), " on."]));
  }

  // Deposit `wei` from the browser's wallet. Resolve to true on success.
  deposit(wei) {
    return this.#callWorker("deposit", wei);
  }

  async #callWorker(method, ...args) {
    say(this.fault, "");
    try {
      await this.desk.call(method, ...args);
      await this.refresh();
      return true;
    } catch (error) {
      this.element.open = true;
      say(this.fault, [error.message, error.fix].filter(Boolean).join(": "));
      return false;
    }
  }

  async #saveKey() {
    download("ue.key", await this.desk.call("key"));
  }

  async #restoreKey() {
    const [file] = this.restored.files;
    if (!file) return;
    try {
      await this.desk.call("restore", await file.text());
      location.reload(); // show the restored key's tasks and balance
    } catch (error) {
      say(this.fault, [error.message, error.fix].filter(Boolean).join(": "));
    }
  }
}
