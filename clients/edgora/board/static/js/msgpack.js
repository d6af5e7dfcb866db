// The client's reader of MessagePack, for a page that holds all bytes as 0x-hex strings.

import { hex0x, unhex } from "../edgora/wire/bytes.js";
import { unpack } from "../edgora/wire/msgpack.js";

const withHex = (value) => (value instanceof Uint8Array ? hex0x(value) : Array.isArray(value) ? value.map(withHex) : value);

// Throw unless the string holds exactly one value.
export const decodeMsgpack = (hex) => withHex(unpack(unhex(hex)));
