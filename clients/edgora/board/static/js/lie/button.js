// The button that makes a server lie about one task of the board's own, and then opens that task's story.

import { capitalize, formatClockSeconds, h, link, setChildren, setText } from "../dom.js";
import { Poller } from "../requests.js";

const POLL_MS = 3_000;
const STEP_POLL_MS = 500;

// GET or POST /lie (board/lie_show.py). Throw an Error with the board's own words if it refuses.
async function askBoard(options) {
  const response = await fetch("lie", { cache: "no-store", ...options });
  const body = await response.json().catch(() => null);
  if (!response.ok) throw new Error([body?.detail ?? `the board's server answered ${response.status}`, body?.fix].filter(Boolean).join("; "));
  return body;
}

// A penalty lasts up to a day, so its end may be tomorrow.
function returnText(atMs) {
  if (atMs === null) return "";
  return ` The button returns ${new Date(atMs).toDateString() === new Date().toDateString() ? "" : "tomorrow "}at ${formatClockSeconds(atMs)}.`;
}

export class LieButton {
  #isSending = false;
  #turn = null;
  #failure = "";

  // `onTurn` gets each answer of GET /lie. The element stays empty on a platform that offers no lie.
  constructor(platform, onTurn = () => {}) {
    this.element = h("span", { class: "lie-button" });
    if (!platform.config.shows_lies) return;
    this.button = h("button", { type: "button", disabled: true, onclick: () => this.#begin() }, "Make a server lie");
    this.note = h("span", { class: "muted", role: "status" });
    this.last = h("span", {});
    this.reset = h("span", { class: "muted lie-reset", hidden: true }, "To reset the demo, start ", h("code", {}, "edgora demo --serve"),
      " anew. Under Compose, run ", h("code", {}, "docker compose down --volumes"), " and start again.");
    setChildren(this.element, this.button, " ", this.note, " ", this.last, " ", this.reset);
    this.onTurn = onTurn;
    this.#poll(POLL_MS);
  }

  #poll(intervalMs) {
    this.poller?.stop();
    this.poller = new Poller(intervalMs, async (signal) => {
      const turn = await askBoard({ signal }).catch(() => null); // the banner says when the board does not answer
      if (signal.aborted) return;
      this.#turn = turn;
      if (turn) this.onTurn(turn);
      this.#draw();
    });
  }

  stop() {
    this.poller?.stop();
  }

  async #begin() {
    [this.#isSending, this.#failure] = [true, ""];
    this.#poll(STEP_POLL_MS);
    this.#draw();
    try {
      const { task } = await askBoard({ method: "POST", headers: { "X-Edgora-Board": "1" } }); // required, against CSRF
      if (this.element.isConnected) location.hash = `#/lie/${task}`;
    } catch (error) {
      this.#failure = error instanceof TypeError ? "the board's server does not answer" : error.message;
    }
    this.#isSending = false;
    if (this.element.isConnected) this.#poll(POLL_MS);
    this.#draw();
  }

  #draw() {
    const { server = null, step = "", refusal = "", are_all_caught: areAllCaught = false, returns_ms: returnsMs = null, shown: [newest] = [] } = this.#turn ?? {};
    const isSending = this.#isSending || Boolean(step); // another visitor may have pressed it
    this.button.disabled = isSending || server === null;
    setText(this.button, isSending ? "Preparing the lie" : areAllCaught ? "No server is left to lie" : server === null ? "Make a server lie" : `Make server ${server} lie`);
    const refused = refusal && `${capitalize(refusal)}.${areAllCaught ? returnText(returnsMs) : " Wait a moment."}`;
    setText(this.note, isSending ? step && `Step ${step}.` : refused || (this.#failure && `${capitalize(this.#failure)}.`));
    this.reset.hidden = !areAllCaught;
    const address = newest && `#/lie/${newest.task}`;
    if (address !== this.lastAddress) setChildren(this.last, address && address !== location.hash ? link(address, "The last lie") : null);
    this.lastAddress = address;
  }
}
