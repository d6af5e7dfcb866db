// Derives the address of a consortium's contract: its own, or its region of a shared one (edgora.wire.region).

import { bigEndian, concat, unhex } from "./bytes.js";
import { keccak } from "./hashing.js";
import { decode, domain } from "./shapes.js";
import { Genesis, RegionGenesis } from "./wire.js";

/** @import { Octets } from "./bytes.js" */
/** @import { GenesisFields } from "./wire.js" */

const REGION_FIRST_BYTE = 0x90 + 14; // first byte of a region's genesis document: a MessagePack array of 14 fields

/**
 * The address of a consortium's own contract, which the deployer's first transaction (nonce 0) creates.
 * @param {Uint8Array} deployer
 */
const ownContract = (deployer) => keccak(Uint8Array.of(0xd6, 0x94), deployer, Uint8Array.of(0x80)).slice(12);

/** @param {Uint8Array} shared the shared contract's address @param {GenesisFields} genesis @param {Uint8Array} id */
function regionContract(shared, genesis, id) {
  const [lambdaBps, , exitDelayS] = genesis.market.slice(16);
  const stake = BigInt(genesis.minStakeGwei) * 10n ** 9n;
  const numbers = [Number(lambdaBps), Number(exitDelayS), stake, genesis.unbondDelayS];
  // A minimal proxy (ERC-1167) of the shared contract, followed by the region's parameters.
  const code = concat(
    unhex("363d3d373d3d3d363d73"), shared, unhex("5af43d82803e903d91602b57fd5bf3"),
    bigEndian(genesis.consortiumId, 32), id, ...numbers.map((number) => bigEndian(number, 32)),
    domain("EdgeLedger", genesis.consortiumId, id), keccak(...genesis.validators.map(({ address }) => address)),
  );
  const initCodeHash = keccak(Uint8Array.of(0x61), bigEndian(code.length, 2), unhex("3d81600a3d39f3"), code);
  return keccak(Uint8Array.of(0xff), shared, new Uint8Array(32), initCodeHash).slice(12); // CREATE2 with salt 0
}

/**
 * Return the address of a consortium's contract, and that of the shared contract (null unless it is a region).
 * @param {Uint8Array} document its genesis document @param {Uint8Array} id
 * @returns {{contract: Octets, shared: Octets | null}}
 */
export function contractsOf(document, id) {
  if (document[0] !== REGION_FIRST_BYTE) return { contract: ownContract(decode(Genesis, document).deployer), shared: null };
  const genesis = decode(RegionGenesis, document);
  return { contract: regionContract(genesis.regions, genesis, id), shared: genesis.regions };
}
