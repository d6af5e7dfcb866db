// The client for browsers. It keeps keys and tasks in IndexedDB and decodes image files.

import { connect as connectAnywhere } from "./index.js";
import { refused } from "./wire/errors.js";

export * from "./index.js";

const STORE = "edgora";
const BAND_ROWS = 512; // rows drawn at a time, because phones refuse a canvas as large as a whole photo

/** @template T @param {IDBRequest<T>} request @returns {Promise<T>} */
const toPromise = (request) =>
  new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });

/** @type {typeof import("./types/page.d.ts").pageStorage} */
export function pageStorage(name = STORE) {
  const openRequest = indexedDB.open(name, 1);
  openRequest.onupgradeneeded = () => openRequest.result.createObjectStore(STORE);
  const database = toPromise(openRequest);
  /** @template T @param {IDBTransactionMode} mode @param {(store: IDBObjectStore) => IDBRequest<T>} operation */
  const transact = async (mode, operation) => {
    const transaction = (await database).transaction(STORE, mode, { durability: "strict" });
    const request = operation(transaction.objectStore(STORE));
    await new Promise((resolve, reject) => {
      transaction.oncomplete = resolve;
      transaction.onabort = () => reject(transaction.error);
    });
    return request.result;
  };
  return {
    get: (key) => transact("readonly", (store) => store.get(key)),
    set: (key, value) => transact("readwrite", (store) => store.put(value, key)),
    delete: (key) => transact("readwrite", (store) => store.delete(key)),
    keys: async () => /** @type {string[]} */ (await transact("readonly", (store) => store.getAllKeys())),
    exclusively: (work) => (navigator.locks ? navigator.locks.request(`edgora ${name}`, work) : work()),
  };
}

/** @param {Uint8Array} file */
const isPng = (file) => file[0] === 0x89 && file[1] === 0x50;
/** @param {Uint8Array} file */
const isJpeg = (file) => file[0] === 0xff && file[1] === 0xd8;

/** The error for a file that the browser cannot decode. @param {Uint8Array} start its first bytes */
function whyUnreadable(start) {
  if (!start.length) return refused("the file is empty", { field: "FILE", fix: "choose another one" });
  if (isPng(start) || isJpeg(start)) return refused("the picture is damaged or cut off, or too large for this browser", { field: "FILE", fix: "choose another copy of it" });
  return refused("not a picture that this browser can read", { field: "FILE", fix: "save it as PNG or JPEG" });
}

/**
 * Whether the file is a grayscale PNG or JPEG. Such a picture is sent with one byte per pixel.
 * @param {Uint8Array} file
 */
function isGray(file) {
  if (isPng(file)) return file[25] === 0 || file[25] === 4; // PNG: colour type gray, or gray with alpha
  if (!isJpeg(file)) return false;
  // Walk the JPEG's segments to the frame header (markers c0 to cf, except c4, c8, cc), which counts the components.
  for (let offset = 2; offset + 9 < file.length && file[offset] === 0xff; offset += 2 + file[offset + 2] * 256 + file[offset + 3]) {
    const marker = file[offset + 1];
    if (marker >= 0xc0 && marker <= 0xcf && ![0xc4, 0xc8, 0xcc].includes(marker)) return file[offset + 9] === 1;
  }
  return false;
}

/** @type {typeof import("./types/page.d.ts").readPicture} */
export async function readPicture(file) {
  let image;
  try {
    image = await createImageBitmap(file, { imageOrientation: "from-image", colorSpaceConversion: "none", premultiplyAlpha: "none" });
  } catch {
    throw whyUnreadable(new Uint8Array(await file.slice(0, 2).arrayBuffer()));
  }
  const { width, height } = image;
  const channels = isGray(new Uint8Array(await file.arrayBuffer())) ? 1 : 3;
  const data = new Uint8Array(width * height * channels);
  const canvas = new OffscreenCanvas(width, Math.min(height, BAND_ROWS));
  const context = /** @type {OffscreenCanvasRenderingContext2D} */ (canvas.getContext("2d", { willReadFrequently: true }));
  context.fillStyle = "white"; // the background of transparent pixels
  for (let top = 0, to = 0; top < height; top += BAND_ROWS) {
    const rows = Math.min(BAND_ROWS, height - top);
    context.fillRect(0, 0, width, rows);
    context.drawImage(image, 0, -top);
    const rgba = context.getImageData(0, 0, width, rows).data;
    for (let from = 0; from < rgba.length; from += 4) {
      for (let channel = 0; channel < channels; channel += 1) data[to++] = rgba[from + channel];
    }
  }
  image.close();
  return { width, height, data };
}

/** @type {typeof import("./types/page.d.ts").toImageData} */
export function toImageData({ width, height, channels, data }) {
  const image = new ImageData(width, height);
  for (let pixel = 0; pixel < width * height; pixel += 1) {
    for (let channel = 0; channel < 3; channel += 1) {
      image.data[4 * pixel + channel] = data[channels * pixel + (channels === 3 ? channel : 0)];
    }
    image.data[4 * pixel + 3] = 255;
  }
  return image;
}

/** @type {typeof import("./types/page.d.ts").connect} */
export const connect = (nodes, settings = {}) => connectAnywhere(nodes, { storage: pageStorage(), readPicture, ...settings });
