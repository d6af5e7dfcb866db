// The calls of a channel to a model for chat or speech (protocol/generation.md).

import { isAuditor } from "../account/orders.js";
import { advertisers } from "../account/sellers.js";
import { requireWorkingRules } from "../account/working-rules.js";
import { maxFaulty } from "../keys/certificates.js";
import { PAGE_BYTES } from "../wire/amounts.js";
import { refused, tooLarge } from "../wire/errors.js";
import { pack, unpack } from "../wire/msgpack.js";

/** @import { Question, Speech } from "../types/index.d.ts" */

const ENGINE = /^\w+ name=(\S+) context=(\d+) window=(\d+) prompt=(\d+) token=(\d+) pair=(\d+) memory=(\d+) cache=(\d+)$/;
const [BEGIN_FUEL, FRAME_HEAD, MOST_BYTES_PER_TOKEN, TEMPLATE_TOKENS] = [1_000_000, 5, 16, 256];
const WINDOW_SAMPLES = 30 * 16_000;
const [QUARTER_SAMPLES, MOST_PARTS] = [4_000, 6];
const [GRAMMAR_FUEL, FUEL_PER_SCHEMA_BYTE] = [50_000_000, 10_000];
/** Memory for so many tokens is reserved at least, so that the server can keep a conversation as it grows. */
const KEPT_TOKENS = 2_048;
const MAX_SEED = 2 ** 31 - 1;

/** Return the largest model with this skill that enough validators list. @param {import("../account/session.js").Session} session @param {string} skill */
async function chooseModel(session, skill) {
  await requireWorkingRules(session);
  const { info, servers } = await session.getListing(0);
  const listed = advertisers(servers).filter(({ server }) => isAuditor(session, server)).map(({ terms }) => new Map(/** @type {[string, string][]} */ (terms.runtimes)));
  const [model] = /** @type {any[]} */ (info.runtimes).flatMap(({ name: runtime, engine }) => {
    const terms = runtime.startsWith("native/") && runtime.endsWith(`/${skill}`) && ENGINE.exec(engine);
    if (!terms || listed.filter((engines) => engines.get(runtime) === engine).length <= maxFaulty(session.trust.validators.length)) return [];
    const [context, window, prompt, token, pair, memory, cache] = terms.slice(2).map(Number);
    return [{ runtime, name: terms[1], context, window, prompt, token, pair, memory, cache }];
  }).sort((a, b) => b.prompt - a.prompt);
  if (!model) throw refused(`too few servers have a model to ${skill} with`, { field: "model", fix: `start them with \`make chat\`, or have their operators run \`edgora model install ${skill}\`` });
  return model;
}

/** @param {object} others */
function refuseOthers(others) {
  for (const field of Object.keys(others)) throw refused(`${field} would not be honoured`, { field, fix: "leave it out" });
}

/** @param {Question} question */
function chatCall({ messages, maxTokens = 512, temperature = 0.3, seed = Math.floor(Math.random() * MAX_SEED), schema, ...others }) {
  refuseOthers(others);
  const isMessage = (/** @type {any} */ one) => ["system", "user", "assistant"].includes(one?.role) && typeof one.content === "string" && !one.content.includes("\0");
  if (!Array.isArray(messages) || !messages.length || !messages.every(isMessage)) throw refused("these are no messages", { field: "messages", fix: 'give [{role: "user", content: "Hello"}]' });
  if (!(temperature >= 0 && temperature <= 2)) throw refused(`temperature is ${temperature}`, { field: "temperature", fix: "give a number from 0 to 2" });
  for (const [field, value, least] of /** @type {const} */ ([["maxTokens", maxTokens, 1], ["seed", seed, 0]])) {
    if (!(Number.isInteger(value) && value >= least && value <= MAX_SEED)) throw refused(`${field} is ${value}`, { field, fix: `give a whole number from ${least} to ${MAX_SEED}` });
  }
  if (schema !== undefined && schema.constructor !== Object) throw refused("this is no JSON schema", { field: "schema", fix: 'give a plain object, such as {type: "string"}' });
  const [text, sampling] = [schema ? JSON.stringify(schema) : "", [maxTokens, Math.round(1000 * temperature), 1000, seed, []]];
  const continues = !schema && messages.length > 1 && messages.at(-1)?.role === "assistant";
  if (!schema && !continues) return { maxTokens, grammarFuel: 0, plaintext: pack([messages.map(({ role, content }) => [role, content]), ...sampling]) };
  const grammarFuel = schema ? GRAMMAR_FUEL + FUEL_PER_SCHEMA_BYTE * new TextEncoder().encode(text).length : 0;
  return { maxTokens, grammarFuel, plaintext: pack([messages.map(({ role, content }) => [role, content, []]), ...sampling, text, [], false, continues]) };
}

/** @param {Speech} speech */
function speechCall({ samples, language = "", ...others }) {
  refuseOthers(others);
  if (!(samples instanceof Float32Array) || !samples.length) throw refused("there are no samples", { field: "samples", fix: "give a Float32Array with 16,000 for each second" });
  if (samples.length > WINDOW_SAMPLES) throw tooLarge("a call takes 30 s of speech", { field: "samples", fix: "cut it at pauses, or send the file to the gateway" });
  const whole = Int16Array.from(samples, (sample) => Math.round(32_767 * Math.max(-1, Math.min(1, sample))));
  return { maxTokens: Infinity, grammarFuel: 0, plaintext: pack([new Uint8Array(whole.buffer), language]) };
}

/** As `AudioWindow.unheard` of the Python client. @param {Float32Array} samples @param {number} heardMs @param {boolean} isAnnounced */
function unheard(samples, heardMs, isAnnounced) {
  const loudness = (/** @type {Float32Array} */ part) => Math.sqrt(part.reduce((sum, sample) => sum + sample * sample, 0) / part.length);
  const [heard, rest] = [loudness(samples.subarray(0, 16 * heardMs)), samples.subarray(16 * heardMs)];
  const quarters = Array.from({ length: Math.floor(rest.length / QUARTER_SAMPLES) }, (_, n) => loudness(rest.subarray(n * QUARTER_SAMPLES, (n + 1) * QUARTER_SAMPLES)));
  return (isAnnounced ? quarters.some(Boolean) : quarters.filter((one) => 4 * one > heard).length >= 4) ? rest : null;
}

/** Return the text of the frames that are complete, and the body of the frame after them. @param {Uint8Array<ArrayBuffer>} output */
function readFrames(output) {
  const [view, decoder] = [new DataView(output.buffer, output.byteOffset), new TextDecoder("utf-8", { ignoreBOM: true })];
  let [text, at] = ["", 0];
  while (output[at] === 1 && at + FRAME_HEAD <= output.length) {
    const end = at + FRAME_HEAD + view.getUint32(at + 1);
    if (end > output.length) break;
    text += decoder.decode(output.subarray(at + FRAME_HEAD, end));
    at = end;
  }
  return { text, ending: output.slice(at + FRAME_HEAD) };
}

/** @param {import("./packs.js").Packs} packs @param {string} skill @param {import("../types/index.d.ts").ChannelOptions} options @returns {Promise<import("./work.js").Work>} */
export async function generationWork({ session }, skill, { maxCost, maxPrice, audit, ...others }) {
  refuseOthers(others);
  const { runtime, name, context, window, prompt, token, pair, memory, cache } = await chooseModel(session, skill);
  /** @type {import("./work.js").Work} */
  const once = async (/** @type {any} */ input, send) => {
    const { onText, ...asked } = typeof input === "string" ? /** @type {any} */ ({ messages: [{ role: "user", content: input }] }) : input ?? {};
    const given = /** @type {any} */ (Object.fromEntries(Object.entries(asked).filter(([, value]) => value !== null && value !== undefined)));
    const { plaintext, maxTokens, grammarFuel } = (skill === "chat" ? chatCall : speechCall)(given);
    const most = Math.min(maxTokens, context);
    const all = Math.min(context, most + TEMPLATE_TOKENS + plaintext.length); // no token is shorter than a byte
    const fuelLimit = BEGIN_FUEL + grammarFuel + window + (all - most) * prompt + most * token + ((all * (all - 1)) / 2) * pair;
    const limits = { fuelLimit, memoryPages: Math.ceil((memory + Math.max(all, Math.min(context, KEPT_TOKENS)) * cache) / PAGE_BYTES), outputOctets: (MOST_BYTES_PER_TOKEN + FRAME_HEAD) * most };
    // In a task of its own, so that an error of the caller's is not taken for the server's.
    const onPiece = onText && ((/** @type {any} */ soFar) => queueMicrotask(() => onText(readFrames(soFar).text)));
    const { certified, output, log, cost, task } = await send({ label: "", module: new Uint8Array(), plaintext, runtime, ...limits }, onPiece);
    if (certified.codeName !== "OK") throw refused(log?.stderr || log?.reason || `${name} ended with ${certified.codeName}`, { field: skill === "chat" ? "messages" : "samples" });
    const { text, ending } = readFrames(output);
    const [finishReason, promptTokens, tokens, language, heardMs] = /** @type {any[]} */ (unpack(ending));
    return { text: skill === "chat" ? text : text.trim(), finishReason, promptTokens: Number(promptTokens), tokens: Number(tokens), language, heardMs: Number(heardMs), model: name, cost, server: certified.executor, task };
  };
  return async (/** @type {any} */ input, send) => {
    let [last, samples] = [await once(input, send), input.samples];
    // Whisper can end before its window does. The rest is then sent again.
    for (let parts = 1; last.heardMs; parts += 1) {
      samples = unheard(samples, last.heardMs, last.finishReason === "length");
      if (!samples || parts === MOST_PARTS) return { ...last, finishReason: samples ? "length" : "stop" };
      const more = await once({ ...input, samples }, send);
      last = { ...more, text: `${last.text} ${more.text}`.trim(), language: last.language, tokens: last.tokens + more.tokens, cost: last.cost + more.cost };
    }
    return last;
  };
}
