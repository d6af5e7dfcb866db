// Reads a node's reply. Nodes are not trusted, so one that goes on and on is cut off.

export const MAX_REPLY_BYTES = 32 * 2 ** 20; // as in edgora.outbound.clients

/** Throws a RangeError past the limit. @param {Response} response @param {(count: number) => void} [onBytes] */
export async function readBytes({ body }, onBytes) {
  const parts = [];
  let length = 0;
  for (let reader = body?.getReader(), part; reader && (part = (await reader.read()).value); parts.push(part)) {
    onBytes?.(part.length);
    if ((length += part.length) <= MAX_REPLY_BYTES) continue;
    await reader.cancel();
    throw new RangeError(`the reply is longer than the limit of ${MAX_REPLY_BYTES} bytes`);
  }
  const bytes = new Uint8Array(length);
  parts.reduce((offset, part) => (bytes.set(part, offset), offset + part.length), 0);
  return bytes;
}

/** @param {Response} response */
export const readText = async (response) => new TextDecoder().decode(await readBytes(response));
