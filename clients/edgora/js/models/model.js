// A ready model as a board serves it (edgora.board.models): what goes in, and what its output means.
//
// The device fetches only the model's card. The weights stay where they are, unless a server lacks them.

import { arePixels } from "../kernels/images.js";
import { unhex } from "../wire/bytes.js";
import { EdgoraError, refused, unavailable } from "../wire/errors.js";
import { pictureTensor } from "./pictures.js";
import { unpackTensors } from "./tensors.js";

/** @import { Card, InputFile, Model as Interface, Options, Result, Settings } from "../types/index.d.ts" */
/** @import { Octets } from "../wire/bytes.js" */
/** @import { Tensors } from "./tensors.js" */

const DEFAULT_TOP = 5;
const DEFAULT_THRESHOLD = 0.8;

/** @type {Map<string, Promise<Model>>} */
const opened = new Map();

/** @param {string} url */
async function get(url) {
  const response = await fetch(url).catch(() => {
    throw unavailable(`${url} does not answer`, { field: "model" });
  });
  if (response.ok) return response;
  const { code = "not_found", detail = `${url} answers ${response.status}`, fix } = await response.json().catch(() => ({}));
  throw new EdgoraError(code, detail, { field: "model", fix });
}

/** @param {string | URL} address such as http://127.0.0.1:8080/models/classify */
export function openModel(address) {
  const url = new URL(address, globalThis.location?.href).href.replace(/\/$/, "");
  const model = opened.get(url) ?? get(url).then((response) => response.json().catch(() => ({}))).then((served) => new Model(url, served));
  opened.set(url, model);
  model.catch(() => opened.delete(url));
  return model;
}

/** @implements {Interface} */
export class Model {
  /** @type {Promise<(texts: unknown, truncate?: boolean) => Tensors> | undefined} */
  #textReader;
  /** @type {Map<string, number>} the fuel of the last run in the sandbox, by the shape of its input */
  sandboxFuel = new Map();

  /** @param {string} url @param {{card?: Card, digest: string, size: number, manifest: string, sandbox: {fuel: number, memory_bytes: number}}} served */
  constructor(url, { card, digest, size, manifest, sandbox }) {
    if (!card) throw refused(`${url} is not a model`, { field: "model", fix: "give a board's /models/classify, /models/detect or /models/embed" });
    this.url = url;
    this.card = card;
    this.digest = digest;
    this.firstOffer = sandbox;
    /** The ONNX file, as far as an upload needs a Blob. */
    this.file = {
      label: card.title, isPublic: true, manifest: unhex(manifest),
      blob: /** @type {Blob} */ ({ size, slice: (/** @type {number} */ start) => ({ arrayBuffer: async () => (await get(`${url}/chunk?at=${start}`)).arrayBuffer() }) }),
    };
  }

  /** @param {InputFile | undefined} input @param {Settings["readPicture"]} readPicture @param {boolean} [truncate] @returns {Promise<Tensors>} */
  async tensorsOf(input, readPicture, truncate) {
    const { picture, max_tokens: maxTokens = 0 } = this.card;
    if (!picture) {
      this.#textReader ??= Promise.all([import("./texts.js"), get(`${this.url}/tokenizer.json`)]).then(async ([{ textReader }, response]) => textReader(await response.json(), maxTokens, this.card));
      this.#textReader.catch(() => { this.#textReader = undefined; });
      return (await this.#textReader)(input, truncate);
    }
    if (arePixels(input)) return { pixels: pictureTensor(picture, input) };
    if (!readPicture || !input || typeof input === "string" || Array.isArray(input)) {
      throw refused("this model takes a picture", { field: "FILE", fix: "give pixels: {width, height, data}; in a page, also a photo's File" });
    }
    return { pixels: pictureTensor(picture, await readPicture(input instanceof Blob ? input : new Blob([/** @type {BlobPart} */ (input)]))) };
  }

  /** @param {Octets} output @param {Pick<Options, "top" | "threshold">} options @returns {Pick<Result, "labels" | "boxes" | "vectors">} */
  read(output, { top = DEFAULT_TOP, threshold = DEFAULT_THRESHOLD }) {
    const { scores, labels, boxes, vectors } = unpackTensors(output);
    const { task, labels: names = [] } = this.card;
    const name = (/** @type {number} */ number) => names[number] ?? String(number);
    if (task === "embed") {
      const [count, size] = vectors.shape;
      return { vectors: Array.from({ length: count }, (_, row) => /** @type {Float32Array} */ (vectors.data.slice(row * size, (row + 1) * size))) };
    }
    const ranked = Array.from(/** @type {Float32Array} */ (scores.data), (score, index) => ({ score, index })).sort((a, b) => b.score - a.score);
    if (task === "classify") return { labels: ranked.slice(0, top).map(({ score, index }) => ({ label: name(index), score })) };
    return {
      boxes: ranked.filter(({ score }) => score >= threshold).map(({ score, index }) => {
        const [left, upper, right, bottom] = [0, 1, 2, 3].map((side) => Math.min(1, Math.max(0, Number(boxes.data[4 * index + side]))));
        return { label: name(Number(labels.data[index])), score, left, top: upper, right, bottom };
      }),
    };
  }
}
