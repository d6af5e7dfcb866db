// Derives the address of a consortium's contract: its own, or a region, its proxy of a shared one (edgora.wire.chain.region).

import { bigEndian, concat, unhex } from "../wire/bytes.js";
import { keccak } from "../wire/hashing.js";
import { decode, domainSeparator } from "../wire/shapes.js";
import { Genesis, RegionGenesis } from "../wire/structures.js";

/** @import { Octets } from "../wire/bytes.js" */
/** @import { GenesisFields } from "../wire/structures.js" */

const REGION_FIRST_BYTE = 0x90 + 14; // first byte of a region's genesis document: a MessagePack array of 14 fields

/**
 * The address of a consortium's own contract, which the deployer's first transaction (nonce 0) creates: the
 * last 20 bytes of the hash of the RLP list [deployer, 0].
 * @param {Uint8Array} deployer
 */
const ownContract = (deployer) => keccak(Uint8Array.of(0xd6, 0x94), deployer, Uint8Array.of(0x80)).slice(12);

/** The source's share, the exit's delay, the least stake and the unbonding delay, as words. @param {GenesisFields} genesis */
export function contractTerms(genesis) {
  const [sourceShareBps, , exitDelayS] = genesis.market.slice(16); // the tail of edgora.wire.market.transactions.MarketParams
  const stake = BigInt(genesis.minStakeGwei) * 10n ** 9n;
  return [Number(sourceShareBps), Number(exitDelayS), stake, genesis.unbondDelayS].map((number) => bigEndian(number, 32));
}

/** @param {Uint8Array} sharedContract @param {GenesisFields} genesis @param {Uint8Array} genesisId */
function regionContract(sharedContract, genesis, genesisId) {
  // A minimal proxy (ERC-1167) of the shared contract, followed by the region's parameters.
  const code = concat(
    unhex("363d3d373d3d3d363d73"), sharedContract, unhex("5af43d82803e903d91602b57fd5bf3"),
    bigEndian(genesis.consortiumId, 32), genesisId, ...contractTerms(genesis),
    domainSeparator("EdgeLedger", genesis.consortiumId, genesisId), keccak(...genesis.validators.map(({ address }) => address)),
  );
  // The init code is PUSH2 with the length, then instructions that return the code that follows them.
  const initCodeHash = keccak(Uint8Array.of(0x61), bigEndian(code.length, 2), unhex("3d81600a3d39f3"), code);
  return keccak(Uint8Array.of(0xff), sharedContract, new Uint8Array(32), initCodeHash).slice(12); // CREATE2 with salt 0
}

/**
 * Return the address of a consortium's contract, and that of the shared contract (null unless it is a region).
 * @param {Uint8Array} document its genesis document @param {Uint8Array} genesisId
 * @returns {{contract: Octets, sharedContract: Octets | null}}
 */
export function contractAddresses(document, genesisId) {
  if (document[0] !== REGION_FIRST_BYTE) return { contract: ownContract(decode(Genesis, document).deployer), sharedContract: null };
  const genesis = decode(RegionGenesis, document);
  return { contract: regionContract(genesis.regions, genesis, genesisId), sharedContract: genesis.regions };
}
