// Hold a button and speak, or type. The answer appears as it is made, and then its price and its check.

import { announce, formatCallCost, h, setChildren, setText, taskLink } from "../dom.js";
import { errorText } from "../tryit/failure.js";
import { MOST_SECONDS, record } from "./microphone.js";

const REMEMBERED_TURNS = 3; // each is read and paid again with every question
const HOLD_KEYS = [" ", "Enter"];

document.head.append(h("link", { rel: "stylesheet", href: new URL("../../css/talk.css", import.meta.url) }));

export class TalkPanel {
  #messages = [];
  #skills = [];
  #holding = null;
  #isBusy = false;
  #paysGas = false;

  constructor(client, onPaid) {
    Object.assign(this, { client, onPaid });
    const release = () => this.release();
    this.button = h("button", {
      type: "button", class: "primary talk-hold", "aria-pressed": "false",
      onpointerdown: (event) => {
        if (event.button) return;
        this.button.setPointerCapture(event.pointerId);
        this.#listen();
      },
      onkeydown: (event) => {
        if (!HOLD_KEYS.includes(event.key)) return;
        event.preventDefault();
        if (!event.repeat) this.#listen();
      },
      onkeyup: (event) => {
        event.preventDefault();
        release();
      },
      // A screen reader can only click: once to begin, and once to end.
      onclick: (event) => !event.detail && !event.pointerType && (this.#holding ? release() : this.#listen()),
      onpointerup: release, onpointercancel: release, onblur: release, oncontextmenu: (event) => event.preventDefault(),
    }, "Hold to speak");
    this.input = h("input", { type: "text", "aria-label": "Your question", placeholder: "Or type a question", enterkeyhint: "send" });
    this.form = h("form", { class: "talk-typed", onsubmit: (event) => this.#submit(event) }, this.input, h("button", { type: "submit" }, "Ask"));
    this.status = h("p", { class: "muted" });
    this.turns = h("div", { class: "talk" });
    this.element = h("section", { class: "talk", "aria-label": "Ask a model" }, this.button, this.form, this.status, this.turns);
    client.ready.then(({ development, paysGas }) => {
      this.#paysGas = paysGas;
      this.terms = `Each answer is paid ${development ? "with play money" : "from your deposit"}. The model is given your last ${REMEMBERED_TURNS} questions, too.`;
      setText(this.status, this.terms);
    });
  }

  // `skills` has "chat", "transcribe" or both.
  offer(skills) {
    this.#skills = skills;
    this.button.hidden = !skills.includes("transcribe");
    this.form.hidden = !skills.includes("chat");
  }

  release() {
    this.#holding?.abort();
  }

  #submit(event) {
    event.preventDefault();
    const typed = this.input.value.trim();
    if (typed) this.#alone(() => { this.input.value = ""; return this.#ask({ typed }); });
  }

  #listen() {
    this.#alone(async () => {
      this.#holding = new AbortController();
      this.button.setAttribute("aria-pressed", "true");
      const samples = await record(this.#holding.signal, (seconds) => setText(this.button, `Listening: ${seconds} of ${MOST_SECONDS} s`)).finally(() => {
        this.#holding = null;
        this.button.setAttribute("aria-pressed", "false");
        setText(this.button, "Hold to speak");
      });
      if (!samples) throw new Error("Nothing was heard. Keep the button down while you speak.");
      await this.#ask({ samples });
    });
  }

  async #alone(work) {
    if (this.#isBusy) return setText(this.status, "Wait for the answer first.");
    this.#isBusy = true;
    setText(this.status, this.terms ?? "");
    const fault = await work().catch(errorText);
    this.#isBusy = false;
    setText(this.status, fault ?? this.terms ?? "");
    if (fault) announce(fault);
  }

  async #ask({ typed, samples }) {
    const [question, answer, price, check] = ["question", "answer", "price", "check"].map((part) => h("p", { class: `talk-${part}` }));
    const card = h("article", { class: "slip", "aria-label": "A question and its answer" }, question, answer, price, check);
    const [turn, parts] = [crypto.randomUUID(), []];
    const generate = async (skill, input) => {
      const part = await this.client.call("generate", turn, skill, input);
      parts.push(part);
      setText(price, `${formatCallCost(parts.reduce((sum, { cost }) => sum + cost, 0n), this.#paysGas)} for ${parts.map(({ model }) => model.split("/").at(-1)).join(" and ")}.`);
      if (part.finishReason === "length") price.before(h("p", { class: "muted" }, "The text was cut at the model's limit."));
      return part.text;
    };
    const showFault = (error) => setChildren(check, h("span", { class: "slip-fault", role: "alert" }, errorText(error)));
    setText(question, typed ?? "Writing down what you said");
    this.turns.prepend(card);
    try {
      await this.client.ready;
      const content = typed ?? await generate("transcribe", { samples });
      setText(question, content || "No words were heard.");
      setText(check, "Not checked yet: so far this is one server's word.");
      if (content && this.#skills.includes("chat")) {
        const messages = [...this.#messages, { role: "user", content }];
        this.client.textListeners.set(turn, (text) => setText(answer, text));
        const text = await generate("chat", { messages }).catch((error) => {
          this.input.value ||= content;
          if (error.field === "messages") this.#messages = []; // or every further question would be too long
          throw error;
        });
        setText(answer, text);
        announce(text);
        this.#messages = [...messages, { role: "assistant", content: text }].slice(-2 * REMEMBERED_TURNS);
      }
    } catch (error) {
      return showFault(error);
    } finally {
      this.client.textListeners.delete(turn);
    }
    this.client.call("certifyTurn", turn).then(() => {
      setChildren(check, `Checked: server ${parts.at(-1).server} signed this, and a quorum certified that another server computed the same.`, parts.flatMap(({ task }) => [" ", taskLink(task)]));
    }, showFault).finally(this.onPaid);
  }
}
