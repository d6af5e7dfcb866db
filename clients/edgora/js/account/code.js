// The check that comes before a deposit: is the code at the consortium's address known? (edgora.contracts.known)

import { contractTerms } from "../keys/region.js";
import { bigEndian, bytesEqual, concat, hex0x, unhex } from "../wire/bytes.js";
import { refused } from "../wire/errors.js";
import { keccak } from "../wire/hashing.js";
import { BYTECODES, SETTLEMENTS, SHARED_BYTECODES, SHARED_CONTRACTS } from "./contracts.js";

/** @import { Trust } from "../keys/trust.js" */
/** @import { BrowserWallet } from "../types/index.d.ts" */

// The marks of a development chain (edgora.wire.chain.development).
const DEV_CHAINS = [31337n, 131277322940537n];
const GANACHE_CHAIN_ID = 1337n;
const GANACHE_MARKS = [0xde7e1n, 0xde7e1n + 0x5e11an]; // the second is for approved sellers

/** @param {Trust["genesis"]} genesis */
export const isDevelopment = ({ chainId, consortiumId }) =>
  DEV_CHAINS.includes(chainId) || (chainId === GANACHE_CHAIN_ID && GANACHE_MARKS.includes(BigInt(consortiumId) >> 32n));

const ACCEPT = "give its hash as acceptCode, or to `edgora wallet deposit --accept-code`";

/** The code at an address of the wallet's chain. @param {BrowserWallet} wallet @param {Uint8Array} address */
export const readCode = async (wallet, address) => unhex(await wallet.request({ method: "eth_getCode", params: [hex0x(address), "latest"] }));

/**
 * Throw unless the contract has the code of this build or of a release, with the terms of the genesis document and from a known
 * constructor, or code whose hash is `acceptCode`.
 * @param {Trust} trust
 * @param {BrowserWallet} wallet
 * @param {Uint8Array} code at the contract's address
 * @param {string | undefined} acceptCode
 * @param {() => Promise<unknown>} publishedBlock asks a node which block created the contract. The answer needs no trust.
 */
export async function checkContract(trust, wallet, code, acceptCode, publishedBlock) {
  const sharedCode = trust.sharedContract ? await readCode(wallet, trust.sharedContract) : new Uint8Array();
  const hash = hex0x(keccak(code, sharedCode));
  if (acceptCode?.toLowerCase().replace(/^(0x)?/, "0x") === hash) return;
  // A region's address follows from its code, so only the shared contract can be another.
  const isKnown = trust.sharedContract
    ? SHARED_CONTRACTS.some((version) => version.hash === hex0x(keccak(sharedCode)))
    : SETTLEMENTS.some((version) => isBuiltFrom(version, code, immutablesOf(trust)));
  if (!isKnown) {
    throw refused(`the contract ${hex0x(trust.contract)} has unknown code with hash ${hash}, so it may keep your money`, {
      field: "acceptCode", fix: `upgrade this client; or if you trust that code, ${ACCEPT}`,
    });
  }
  await checkCreation(trust, wallet, hash, await publishedBlock().catch(() => null));
}

/**
 * A constructor can write any storage, such as earnings for the deployer, and still return known code. For a region, that of the shared
 * contract counts: earlier code at its address could have made the region.
 * @param {Trust} trust @param {BrowserWallet} wallet @param {string} hash of the contract's code
 * @param {unknown} blockHint
 */
async function checkCreation({ genesis, digest, contract, sharedContract }, wallet, hash, blockHint) {
  const named = `${sharedContract ? `the shared contract ${hex0x(sharedContract)} behind ` : ""}the contract ${hex0x(contract)}, whose code has hash ${hash}`;
  const input = await creationInput(wallet, sharedContract ?? contract, blockHint);
  if (!input) {
    if (isDevelopment(genesis)) return; // its money has no value, and it forgets old blocks
    const detail = `your wallet's provider does not show the transaction that created ${named}: a dishonest constructor lets the deployer take your money`;
    throw refused(detail, {
      field: "acceptCode", fix: `use a provider that has that block and its state (an archive node); or if you trust the deployer, ${ACCEPT}`,
    });
  }
  const validators = concat(...genesis.validators.map(({ address }) => address));
  const expected = concat(
    bigEndian(7 * 32, 32), bigEndian(genesis.consortiumId, 32), digest, ...contractTerms(genesis), // first, the offset of the validators
    bigEndian(validators.length, 32), validators, new Uint8Array(-validators.length & 31),
  );
  const known = (sharedContract ? SHARED_BYTECODES : BYTECODES).find((bytecode) => hex0x(keccak(input.slice(0, bytecode.length))) === bytecode.hash);
  if (known && (sharedContract || bytesEqual(input.slice(known.length), expected))) return; // a shared contract's constructor reads no arguments
  throw refused(`an unknown constructor created ${named}, so the deployer may take your money`, {
    field: "acceptCode", fix: `upgrade this client; or if you trust the deployer, ${ACCEPT}`,
  });
}

/**
 * The input of the transaction that created the contract at `address`; null if none is found.
 * @param {BrowserWallet} wallet @param {Uint8Array} address @param {unknown} blockHint
 */
async function creationInput(wallet, address, blockHint) {
  /** @param {number} number */
  async function inBlock(number) {
    const { transactions } = await wallet.request({ method: "eth_getBlockByNumber", params: [`0x${number.toString(16)}`, true] });
    const creation = transactions.find((/** @type {any} */ tx) => !tx.to && bytesEqual(createdAddress(unhex(tx.from.toLowerCase()), BigInt(tx.nonce)), address));
    return creation ? unhex(creation.input) : null;
  }
  // Each provider has its own error for dropped history.
  const hinted = Number.isSafeInteger(blockHint) ? await inBlock(Number(blockHint)).catch(() => null) : null;
  return hinted ?? firstBlockWithCode(wallet, address).then(inBlock).catch(() => null);
}

/** Many providers keep only recent states, so the search starts at the newest. @param {BrowserWallet} wallet @param {Uint8Array} address */
async function firstBlockWithCode(wallet, address) {
  let [before, at] = [-1, Number(await wallet.request({ method: "eth_blockNumber", params: [] }))]; // it has code at `at`, and none at `before`
  for (let step = 1; at - before > 1; step *= 2) {
    const probe = before < 0 ? Math.max(0, at - step) : Math.floor((before + at) / 2);
    if ((await wallet.request({ method: "eth_getCode", params: [hex0x(address), `0x${probe.toString(16)}`] })).length > 2) at = probe;
    else before = probe;
  }
  return at;
}

/** The address of the contract that `sender` creates with this nonce: the hash of their RLP. @param {Uint8Array} sender @param {bigint} nonce */
function createdAddress(sender, nonce) {
  const digits = nonce ? bigEndian(nonce, Math.ceil(nonce.toString(16).length / 2)) : new Uint8Array();
  const items = concat(Uint8Array.of(0x94), sender, nonce && nonce < 0x80n ? digits : concat(Uint8Array.of(0x80 + digits.length), digits));
  return keccak(Uint8Array.of(0xc0 + items.length), items).slice(12);
}

/** The words that the constructor writes into the code. @param {Trust} trust @returns {Record<string, Uint8Array>} */
function immutablesOf({ genesis, digest, contract, domain, market }) {
  const [share, exitDelay, stake, unbondDelay] = contractTerms(genesis);
  const foundersPage = createdAddress(contract, 1n); // the contract's first CREATE
  return {
    CONSORTIUM_ID: bigEndian(genesis.consortiumId, 32), GENESIS: digest, LEDGER_DOMAIN: domain, MIN_STAKE: stake,
    UNBOND_DELAY: unbondDelay, LAMBDA_BPS: share, EXIT_DELAY: exitDelay, FOUNDERS: concat(new Uint8Array(12), foundersPage),
    _CHAIN_ID: bigEndian(genesis.chainId, 32), _DOMAIN: market,
  };
}

/** @param {(typeof SETTLEMENTS)[number]} version @param {Uint8Array} code @param {Record<string, Uint8Array>} words */
function isBuiltFrom(version, code, words) {
  const blank = code.slice();
  for (const [name, offsets] of Object.entries(version.immutables)) {
    for (const offset of offsets) {
      if (!words[name] || !bytesEqual(code.subarray(offset, offset + 32), words[name])) return false;
      blank.fill(0, offset, offset + 32);
    }
  }
  return hex0x(keccak(blank)) === version.hash;
}
