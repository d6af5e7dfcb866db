// Scales and crops a picture as a model's card says. A canvas scales differently in each browser, and Node has none, so
// this uses the filters of Pillow, with which the models were trained.

import { toPicture } from "../kernels/images.js";

/** @import { Card, Pixels } from "../types/index.d.ts" */
/** @import { Tensor } from "./tensors.js" */

const FILTERS = {
  bilinear: { support: 1, weight: (/** @type {number} */ x) => Math.max(0, 1 - x) },
  bicubic: { support: 2, weight: (/** @type {number} */ x) => (x < 1 ? (1.5 * x - 2.5) * x * x + 1 : x < 2 ? -0.5 * (((x - 5) * x + 8) * x - 4) : 0) },
};

/** Return [width, height] of a picture after scaling, before it is cropped. @param {NonNullable<Card["picture"]>} rule @param {number} width @param {number} height */
export function scaledSize({ shorter, longer, crop, squeeze }, width, height) {
  if (squeeze) return [shorter, shorter];
  const scale = Math.min(shorter / Math.min(width, height), (longer ?? Infinity) / Math.max(width, height));
  return [width, height].map((side) => Math.max(crop ?? 1, Math.floor(side * scale + 1e-9)));
}

/**
 * For each of the `kept` middle pixels of a line that is scaled from `from` to `to`: its first source and their weights.
 * @param {(typeof FILTERS)["bilinear"]} filter @param {number} from @param {number} to @param {number} kept @param {string} [margin]
 */
function tapsOf({ support, weight }, from, to, kept, margin) {
  const before = ((to - kept) >> 1) + Number(margin === "even" && (to - kept) % 4 === 3);
  const stretch = Math.max(1, from / to); // in shrinking, every source pixel counts
  return Array.from({ length: kept }, (_, index) => {
    const centre = ((before + index + 0.5) * from) / to;
    const first = Math.max(0, Math.round(centre - support * stretch));
    const length = Math.min(from, Math.round(centre + support * stretch)) - first;
    const weights = Float64Array.from({ length }, (_, at) => weight(Math.abs(first + at + 0.5 - centre) / stretch));
    const sum = weights.reduce((total, each) => total + each);
    return { first, weights: weights.map((each) => each / sum) };
  });
}

/**
 * Scale each row, and write it as a column of RGB. So a second pass scales the other axis and turns the picture back.
 * @param {ArrayLike<number>} data @param {number} width @param {number} channels @param {ReturnType<typeof tapsOf>} taps
 */
function scaleRows(data, width, channels, taps) {
  const rows = data.length / width / channels;
  const turned = new Uint8ClampedArray(3 * rows * taps.length);
  const step = channels === 3 ? 1 : 0;
  for (let row = 0; row < rows; row += 1) {
    for (let column = 0; column < taps.length; column += 1) {
      const { first, weights } = taps[column];
      let red = 0, green = 0, blue = 0;
      for (let tap = 0, at = channels * (row * width + first); tap < weights.length; tap += 1, at += channels) {
        red += weights[tap] * data[at];
        green += weights[tap] * data[at + step];
        blue += weights[tap] * data[at + 2 * step];
      }
      const to = 3 * (column * rows + row);
      turned[to] = red;
      turned[to + 1] = green;
      turned[to + 2] = blue;
    }
  }
  return turned;
}

/** @param {NonNullable<Card["picture"]>} rule @param {Pixels} pixels @returns {Tensor} */
export function pictureTensor(rule, pixels) {
  const { width, height, channels, data } = toPicture(pixels);
  const [scaledWidth, scaledHeight] = scaledSize(rule, width, height);
  const filter = FILTERS[rule.resample ?? "bilinear"];
  const across = tapsOf(filter, width, scaledWidth, rule.crop ?? scaledWidth, rule.margin);
  const down = tapsOf(filter, height, scaledHeight, rule.crop ?? scaledHeight, rule.margin);
  const scaled = scaleRows(scaleRows(data, width, channels, across), height, 3, down);
  return { shape: [1, down.length, across.length, 3], data: new Uint8Array(scaled.buffer) };
}
