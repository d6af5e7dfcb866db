// Turns texts into a model's tokens. The tokenizer is Hugging Face's.

import { refused } from "../wire/errors.js";

/** @import { Card } from "../types/index.d.ts" */
/** @import { Tensors } from "./tensors.js" */

const LIBRARY = new URL("../vendor/huggingface-tokenizers/tokenizers.min.mjs", import.meta.url).href;
const MAX_BATCH_TOKENS = 2_048; // with padding. A first offer in the sandbox has fuel for so many
const CHARACTERS_PER_TOKEN = 100; // more than any token has, so a longer text need not be read to its end

/**
 * Return a function that gives the tensors of a batch of texts.
 * @param {object} description the content of tokenizer.json
 * @param {number} maxTokens a longer text is refused, or cut with `truncate`
 * @param {Partial<Card>} card
 * @returns {Promise<(texts: unknown, truncate?: boolean) => Tensors>}
 */
export async function textReader(description, maxTokens, { prompt = "", truncation_side: side, include_prompt: includesPrompt = true } = {}) {
  if (prompt && !includesPrompt) throw refused("the model has include_prompt = false, which Edgora cannot follow", { field: "model" });
  const tokenizer = new (await import(LIBRARY)).Tokenizer(description, {});
  /** @type {(text: string, special?: boolean) => number[]} */
  const encode = (text, special = true) => tokenizer.encode(text, { add_special_tokens: special }).ids;
  const [framed, bare] = [encode("a"), encode("a", false)];
  const closing = framed.length - 1 - framed.lastIndexOf(bare[bare.length - 1]); // such as [SEP], which a cut text keeps
  return (given, truncate = false) => {
    const texts = typeof given === "string" ? [given] : given;
    if (!Array.isArray(texts) || !texts.length || texts.some((text) => typeof text !== "string")) {
      throw refused("this model takes texts", { field: "FILE", fix: "give a string, or a list of strings" });
    }
    const tooMany = () => refused(`${texts.length} texts are too many: one task takes ${MAX_BATCH_TOKENS} tokens, and each text counts as the longest`, {
      field: "FILE", fix: "send them in parts",
    });
    if (texts.length > MAX_BATCH_TOKENS) throw tooMany();
    const most = CHARACTERS_PER_TOKEN * maxTokens;
    const rows = texts.map((text) => encode(side === "left" ? (prompt + text).slice(-most) : (prompt + text).slice(0, most)));
    const lengths = texts.map((text) => prompt.length + text.length);
    const long = truncate ? -1 : rows.findIndex((row, index) => row.length > maxTokens || lengths[index] > most);
    if (long >= 0) {
      const size = lengths[long] > most ? `${lengths[long]} characters` : `${rows[long].length} tokens`;
      throw refused(`text ${long} (counted from 0) has ${size}; the model reads ${maxTokens} tokens`, {
        field: "truncate", fix: "split long texts, or give the option truncate: true to cut them",
      });
    }
    if (rows.some((row) => !row.every(Number.isInteger))) {
      throw refused("the model's tokenizer gives no number for one of these words", { field: "model", fix: "use a model with WordPiece, BPE or Unigram" });
    }
    for (const row of rows) if (row.length > maxTokens) row.splice(side === "left" ? framed.indexOf(bare[0]) : maxTokens - closing, row.length - maxTokens);
    const shape = [rows.length, Math.max(1, ...rows.map(({ length }) => length))];
    if (shape[0] > 1 && shape[0] * shape[1] > MAX_BATCH_TOKENS) throw tooMany();
    const [ids, mask] = [0, 1].map(() => new BigInt64Array(shape[0] * shape[1]));
    rows.forEach((row, index) => {
      ids.set(row.map(BigInt), index * shape[1]);
      mask.fill(1n, index * shape[1], index * shape[1] + row.length);
    });
    return { input_ids: { shape, data: ids }, attention_mask: { shape, data: mask } };
  };
}
