// One pack of a channel: its connection, its two hash chains, and their comparison with what was filed (protocol/channels.md).

import { bigEndian, bytesEqual, concat, hex0x, unhex, utf8 } from "../wire/bytes.js";
import { unavailable, untrusted } from "../wire/errors.js";
import { pack, unpack } from "../wire/msgpack.js";
import { decode, list, octets, structure, text, typedStructure, uint } from "../wire/shapes.js";
import { RunFigures } from "../wire/structures.js";
import { offerOf } from "../keys/trust.js";
import { isSignedBy, sha256, signDigest, subtleCrypto } from "../keys/wallet.js";
import { checkLink } from "../network/probes.js";

/** @typedef {import("../types/index.js").Octets} Octets */
/** @typedef {{code: number, fuel: number, output: Octets, log?: any}} Answer */
/** @typedef {(output: Octets) => void} OnPiece gets an answer's output so far */
/** @typedef {{order: import("../account/orders.js").Order, given: [Octets, Octets, boolean, Octets[]], secret: Octets}} PackTerms all that a repeat shares */

export const START_FUEL = 1_000_000;
export const OPEN_MS = 30_000;
export const MAX_CALL_BYTES = 2 ** 24;
const [ITEM_BYTES, OUTPUT_BYTES, IV_BYTES] = [32, 128, 12];
const [BEAT_MS, SILENT_BEATS, GREETING_MS] = [500, 3, 7_000];
const PIECE_BYTES = 2 ** 16; // a WebSocket shows nothing of a message until all of it has come
const LAST_ANSWER_CODE = 6;

const digest = octets(32);
const Connect = typedStructure("Connect", { offerId: digest, server: uint(16) });
const Called = typedStructure("Called", { offerId: digest, calls: digest, received: uint(32) });
const Answered = typedStructure("Answered", { offerId: digest, calls: digest, answers: digest });
const CallResult = structure("CallResult", { code: uint(8), fuel: uint(48), output: octets() });
export const ChannelOutput = structure("ChannelOutput", { calls: digest, received: uint(32), answers: digest, rest: list(CallResult), unfinished: octets() });
const Greeting = structure("Greeting", { state: text, server: uint(16), engine: text, openMs: uint(32) });

const summaryOf = async (/** @type {Answer} */ { code, fuel, output }) => concat(Uint8Array.of(code), bigEndian(fuel, 8), await sha256(output));

export class Pack {
  /** @type {Octets[]} */ calls = [];
  /** @type {Octets[]} at index n, the digest of the first n */ callDigests = [];
  /** @type {Octets[]} */ answerDigests = [];
  /** @type {Octets[]} the server's, for each answer that came over the connection */ signatures = [];
  fuel = 0;
  callBytes = 0;
  answerBytes = OUTPUT_BYTES;
  isRetired = false;
  /** @type {((answer: Answer | null) => void)[]} */ #waiting = [];
  /** @type {Octets[]} */ #pieces = [];
  /** @type {(OnPiece | undefined)[]} for each call */ #listeners = [];
  #counts = { calls: 0, answers: 0 };
  #writing = Promise.resolve();
  #reading = Promise.resolve();
  #isEnded = false;
  #silentBeats = 0;
  #isChecking = false;
  #url = "";
  #outages;
  /** @type {any} */ #socket;
  /** @type {any} */ #key;
  /** @type {(loss: unknown) => void} */ #close = () => {};

  /** @param {import("../account/session.js").Session} session @param {PackTerms} terms @param {any} record */
  constructor(session, terms, record) {
    this.session = session;
    this.#outages = session.link.outages;
    this.terms = terms;
    this.record = record;
    this.offerId = unhex(record.task);
    this.offer = offerOf(JSON.parse(record.submission).offer);
    this.server = this.offer.source;
    /** @type {Promise<unknown>} how the server was lost, or null once it has closed the pack in order */
    this.closed = new Promise((resolve) => { this.#close = resolve; }).then(async (loss) => {
      this.isRetired = this.#isEnded = true;
      this.#socket?.close();
      await this.#reading;
      if (loss && this.#url && !this.metOutage) await checkLink(session.link, this.#url, session.witnesses);
      return loss;
    });
  }

  /** Whether the client has been offline during this pack, so that its loss says nothing about its server. */
  get metOutage() {
    return this.session.link.wasDownSince(this.#outages);
  }

  get answered() {
    return Math.max(0, this.answerDigests.length - 1);
  }

  get owesAnswers() {
    return this.#waiting.length > 0;
  }

  get #left() {
    return { fuel: this.offer.fuelLimit - this.fuel - START_FUEL, bytes: this.offer.outputOctets - this.answerBytes - ITEM_BYTES };
  }

  get isFull() {
    return this.answered > 0 && (this.fuel >= this.#left.fuel || this.answerBytes >= this.#left.bytes);
  }

  /** @param {Octets} call */
  fits(call) {
    return this.callBytes + call.length + ITEM_BYTES <= this.offer.outputOctets;
  }

  /**
   * Connect to the pack's executor. If that fails, `closed` says why.
   * @param {Map<number, {url: string | null, signer: Octets}>} servers
   * @param {(engine: string) => boolean} isCommon answers under an engine that nobody else has could never be refuted
   */
  async connect(servers, isCommon) {
    this.#key = await subtleCrypto().importKey("raw", this.terms.given[1], "AES-GCM", false, ["encrypt", "decrypt"]);
    for (let tries = 0; tries < 15 && servers.get(this.server)?.url; tries += 1) {
      const { url, signer } = /** @type {any} */ (servers.get(this.server));
      this.#url = url;
      const { state, server = 0, engine = "", openMs = 0 } = await this.#greeting(url, signer);
      if (state === "ready" && isCommon(engine)) return this.#begin(engine, openMs);
      this.#socket.onclose = this.#socket.onmessage = null;
      this.#socket.close();
      if (state === "elsewhere") this.server = server;
      else if (state !== "waiting") break;
    }
    this.#close(unavailable(`server ${this.server} has not opened task ${this.record.task}`, { fix: "a proxy on the way must pass WebSockets on" }));
    await this.closed;
    if (!this.metOutage) this.session.clearCache();
  }

  /** @param {string} url @param {Octets} signer @returns {Promise<{state: string, server?: number, engine?: string, openMs?: number}>} */
  async #greeting(url, signer) {
    const token = await signDigest(Connect.digest({ offerId: this.offerId, server: this.server }, this.session.trust.domain), this.terms.secret);
    const socket = this.#socket = new WebSocket(`${url.replace(/^http/, "ws")}/v1/tasks/${this.record.task}/calls?token=${hex0x(token)}`);
    socket.binaryType = "arraybuffer";
    const inTurn = (/** @type {() => any} */ step) => { this.#reading = this.#reading.then(step).catch(this.#close); };
    /** @type {any} */ let timer;
    return new Promise((resolve, reject) => {
      timer = setTimeout(socket.onclose = socket.onerror = reject, GREETING_MS + this.session.link.delayMs(url));
      socket.onmessage = (first) => {
        socket.onmessage = ({ data }) => inTurn(() => this.#take(new Uint8Array(data), signer));
        socket.onclose = () => inTurn(() => this.#close(unavailable(`the connection to server ${this.server} broke`)));
        resolve(first.data);
      };
    }).then((data) => decode(Greeting, new Uint8Array(data))).catch(() => ({ state: "ended" })).finally(() => clearTimeout(timer));
  }

  /** @param {string} engine @param {number} openMs */
  async #begin(engine, openMs) {
    const { moduleDigest, fuelLimit, memoryPages, outputOctets, long } = /** @type {any} */ (this.offer);
    const files = long.files.map((/** @type {any} */ { id, size }) => [id, size]);
    this.callDigests = [await sha256(pack([moduleDigest, long.runtime, engine, fuelLimit, memoryPages, outputOctets, files, this.terms.given]))];
    this.answerDigests = [...this.callDigests];
    let ageMs = 0;
    const watch = setInterval(() => {
      if ((ageMs += BEAT_MS) > 0.9 * openMs) this.retire(); // a call that crosses the server's close would wait for the ledger
      const isSilent = (this.#silentBeats += 1) > SILENT_BEATS;
      const isOverdue = ageMs > 2 * OPEN_MS + 4 * long.runMs;
      if (isOverdue || this.session.link.closing.signal.aborted) this.#giveUp();
      else if (isSilent && !this.#isChecking) this.#checkSilence().catch(this.#close);
    }, BEAT_MS);
    this.closed.then(() => clearInterval(watch));
  }

  #giveUp() {
    this.#close(unavailable(`server ${this.server} does not answer`));
  }

  /** Leave a silent server, unless the link is down or may still be carrying a message. */
  async #checkSilence() {
    if (!this.owesAnswers && !this.#isEnded) return;
    const { session, session: { link } } = this;
    const { outages } = link;
    this.#isChecking = true;
    const serverAnswers = await checkLink(link, this.#url, session.witnesses);
    await session.waiter?.untilOnline(session);
    this.#isChecking = false;
    if (link.outages !== outages) this.#silentBeats = 0;
    const allowanceMs = serverAnswers ? link.delayMs(this.#url) + link.allowanceMs(this.calls[this.answered]?.length ?? 0, PIECE_BYTES) : 0;
    if ((this.#silentBeats - SILENT_BEATS) * BEAT_MS > allowanceMs) this.#giveUp();
  }

  /** @param {Octets} call @param {OnPiece} [onPiece] @returns {Promise<Answer | null>} null once it is certain that this pack is not paid for it */
  call(call, onPiece) {
    this.#listeners.push(onPiece);
    this.calls.push(call);
    this.callBytes += call.length + ITEM_BYTES;
    this.#send(call);
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** Have the pack filed once it has answered. */
  retire() {
    this.isRetired = true;
    if (this.#waiting.length || this.#isEnded) return;
    this.#isEnded = true;
    this.#send(new Uint8Array());
  }

  giveBack() {
    for (const resolve of this.#waiting.splice(0)) resolve(null);
    this.retire();
  }

  /** @param {"calls" | "answers"} direction @param {Octets} iv */
  #cipher(direction, iv) {
    return { name: "AES-GCM", iv, additionalData: concat(this.offerId, utf8(direction), bigEndian(this.#counts[direction] += 1, 8)) };
  }

  /** @param {Octets} call */
  #send(call) {
    this.#writing = this.#writing.then(async () => {
      const { offerId, callDigests: digests, answered: received } = this;
      if (call.length) digests.push(await sha256(concat(digests[digests.length - 1], call)));
      const signature = await signDigest(Called.digest({ offerId, calls: digests[digests.length - 1], received }, this.session.trust.domain), this.terms.secret);
      const iv = crypto.getRandomValues(new Uint8Array(IV_BYTES));
      const sealed = await subtleCrypto().encrypt(this.#cipher("calls", iv), this.#key, pack([call, received, signature]));
      if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(concat(iv, new Uint8Array(sealed)));
    }).catch(this.#close);
  }

  /** @param {Octets} sealed @param {Octets} signer */
  async #take(sealed, signer) {
    this.#silentBeats = 0;
    const opened = await subtleCrypto().decrypt(this.#cipher("answers", sealed.slice(0, IV_BYTES)), this.#key, sealed.subarray(IV_BYTES));
    const [tag, body, signature, log] = /** @type {any[]} */ (unpack(new Uint8Array(opened)));
    if (Number(tag) === 2) return this.#close(null);
    const result = Number(tag) ? CallResult.read(body) : null;
    const piece = result?.output ?? octets().read(body);
    if (piece.length) this.#pieces.push(piece);
    if (this.#pieces.reduce((sum, { length }) => sum + length, 0) > Math.max(0, this.#left.bytes)) throw this.#impossible();
    if (piece.length) this.#listeners[this.answered]?.(concat(...this.#pieces));
    if (!result) return;
    const answer = { ...result, output: concat(...this.#pieces.splice(0)), log: RunFigures.read(log) };
    const answers = await this.#linkOf(answer);
    const signed = Answered.digest({ offerId: this.offerId, calls: this.callDigests[this.answered + 1], answers }, this.session.trust.domain);
    if (!isSignedBy(signed, signature, signer)) throw untrusted(`server ${this.server} has not signed its answer`, { field: "result" });
    this.signatures.push(signature);
    this.#add(answer, answers);
  }

  #impossible() {
    return untrusted(`server ${this.server} gave an answer that no call of its pack can have`, { field: "result" });
  }

  /** @param {Answer} answer */
  async #linkOf(answer) {
    if (!this.#waiting.length || answer.code > LAST_ANSWER_CODE || answer.fuel - START_FUEL > this.#left.fuel) throw this.#impossible();
    return sha256(concat(this.answerDigests[this.answered], await summaryOf(answer)));
  }

  /** @param {Answer} answer @param {Octets} link */
  #add(answer, link) {
    this.answerDigests.push(link);
    this.fuel += answer.fuel;
    this.answerBytes += answer.output.length + ITEM_BYTES;
    this.#waiting.shift()?.(answer);
    if (this.isFull) this.giveBack();
    else if (this.isRetired) this.retire();
  }

  /**
   * Pass on the answers that were filed and had not arrived.
   * @param {{output: Octets, certified: {code: number, codeName: string, fuelUsed: number}}} delivery
   * @returns {Promise<{received: number, answers: Octets} | null>} the output; null unless all other answers are in it too
   */
  async takeFiled({ output, certified: { code, codeName, fuelUsed } }) {
    const isStopped = ["SLOW", "CANCELLED"].includes(codeName);
    try {
      const { calls, received, answers, rest, unfinished } = decode(ChannelOutput, output);
      if (received > this.answered || received + rest.length < this.answered) return null;
      const late = rest.splice(this.answered - received);
      const shown = concat(...this.#pieces);
      if (!bytesEqual((late[0]?.output ?? unfinished).subarray(0, shown.length), shown)) return null;
      let link = answers;
      for (const answer of rest) link = await sha256(concat(link, await summaryOf(answer)));
      const isChargedSo = isStopped || (!code && fuelUsed === late.reduce((sum, { fuel }) => sum + fuel, this.fuel));
      const begun = this.callDigests[this.answered + late.length + Number(isStopped)];
      if (!isChargedSo || !begun || !bytesEqual(calls, begun) || !bytesEqual(link, this.answerDigests[this.answered])) return null;
      for (const answer of late) this.#add(answer, await this.#linkOf(answer));
      if (codeName === "SLOW") this.#waiting.shift()?.({ code, fuel: Math.max(0, fuelUsed - this.fuel), output: new Uint8Array() });
      return { received, answers };
    } catch {
      return null;
    }
  }
}
