// A decoder for the ledger's canonical MessagePack (ledger.md 2): arrays, integers, strings, bytes, nil and booleans.
//
// Bytes become 0x-hex strings. Integers beyond the safe range of a Number become BigInt. Maps, floats and extensions
// are not supported, because the ledger uses none.

export class DecodeError extends Error {}

// Decode a 0x-hex string. Throw DecodeError unless it holds exactly one value.
export function decodeMsgpack(hex) {
  const reader = new Reader(hex);
  const value = reader.readValue();
  if (reader.offset !== reader.octets.length) throw new DecodeError("bytes are left over");
  return value;
}

const HEX = Array.from({ length: 256 }, (_, octet) => octet.toString(16).padStart(2, "0"));

class Reader {
  constructor(hex) {
    this.octets = Uint8Array.from(hex.slice(2).match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
    this.view = new DataView(this.octets.buffer);
    this.offset = 0;
  }

  #advance(count) {
    const start = this.offset;
    this.offset += count;
    if (this.offset > this.octets.length) throw new DecodeError("bytes are missing");
    return start;
  }

  #bytesAsHex(count) {
    const start = this.#advance(count);
    let text = "0x";
    for (let index = start; index < start + count; index += 1) text += HEX[this.octets[index]];
    return text;
  }

  #text(count) {
    const start = this.#advance(count);
    return new TextDecoder().decode(this.octets.subarray(start, start + count));
  }

  #unsigned(width) {
    const start = this.#advance(width);
    if (width === 1) return this.view.getUint8(start);
    if (width === 2) return this.view.getUint16(start);
    if (width === 4) return this.view.getUint32(start);
    const value = this.view.getBigUint64(start);
    return value <= BigInt(Number.MAX_SAFE_INTEGER) ? Number(value) : value;
  }

  #signed(width) {
    const start = this.#advance(width);
    if (width === 1) return this.view.getInt8(start);
    if (width === 2) return this.view.getInt16(start);
    if (width === 4) return this.view.getInt32(start);
    const value = this.view.getBigInt64(start);
    return value >= BigInt(Number.MIN_SAFE_INTEGER) ? Number(value) : value;
  }

  #array(count) {
    if (count > this.octets.length) throw new DecodeError("an array is longer than its bytes");
    return Array.from({ length: count }, () => this.readValue());
  }

  // Read the next value. Its first byte gives the type, and either the value, its length, or the width of either.
  readValue() {
    const lead = this.view.getUint8(this.#advance(1));
    if (lead < 0x80) return lead; // positive fixint
    if (lead >= 0xe0) return lead - 0x100; // negative fixint
    if (lead >= 0x90 && lead < 0xa0) return this.#array(lead & 0x0f);
    if (lead >= 0xa0 && lead < 0xc0) return this.#text(lead & 0x1f);
    switch (lead) {
      case 0xc0: return null;
      case 0xc2: return false;
      case 0xc3: return true;
      case 0xc4: case 0xc5: case 0xc6: return this.#bytesAsHex(this.#unsigned(1 << (lead - 0xc4)));
      case 0xcc: case 0xcd: case 0xce: case 0xcf: return this.#unsigned(1 << (lead - 0xcc));
      case 0xd0: case 0xd1: case 0xd2: case 0xd3: return this.#signed(1 << (lead - 0xd0));
      case 0xd9: case 0xda: case 0xdb: return this.#text(this.#unsigned(1 << (lead - 0xd9)));
      case 0xdc: case 0xdd: return this.#array(this.#unsigned(2 << (lead - 0xdc)));
      default: throw new DecodeError(`0x${HEX[lead]} is not a MessagePack type that the ledger writes`);
    }
  }
}
