// The check that comes before a deposit: is the code at the consortium's address known? (edgora.contracts.known)

import { contractTerms } from "../keys/region.js";
import { bigEndian, bytesEqual, concat, hex0x, unhex } from "../wire/bytes.js";
import { refused } from "../wire/errors.js";
import { keccak } from "../wire/hashing.js";
import { BYTECODES, SETTLEMENTS, SHARED_CONTRACTS } from "./contracts.js";

/** @import { Trust } from "../keys/trust.js" */
/** @import { BrowserWallet } from "../types/index.d.ts" */

// The marks of a development chain (edgora.wire.chain.development).
const DEV_CHAINS = [31337n, 131277322940537n];
const GANACHE_CHAIN_ID = 1337n;
const GANACHE_MARKS = [0xde7e1n, 0xde7e1n + 0x5e11an]; // the second is for approved sellers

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
 */
export async function checkContract(trust, wallet, code, acceptCode) {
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
  if (!trust.sharedContract) await checkCreation(trust, wallet, hash);
}

/**
 * A constructor can write any storage, such as earnings for the deployer, and still return known code.
 * @param {Trust} trust @param {BrowserWallet} wallet @param {string} hash of the contract's code
 */
async function checkCreation({ genesis, digest, contract }, wallet, hash) {
  const named = `the contract ${hex0x(contract)}, whose code has hash ${hash}`;
  const input = await creationInput(wallet, hex0x(genesis.deployer)).catch(() => null); // each provider has its own error for dropped history
  if (!input) {
    const { chainId, consortiumId } = genesis;
    // Such a chain's money has no value, and it forgets old blocks.
    if (DEV_CHAINS.includes(chainId) || (chainId === GANACHE_CHAIN_ID && GANACHE_MARKS.includes(BigInt(consortiumId) >> 32n))) return;
    throw refused(`your wallet's provider does not show the transaction that created ${named}: a dishonest constructor lets the deployer take your money`, {
      field: "acceptCode", fix: `use a provider that has that block and its state (an archive node); or if you trust the deployer, ${ACCEPT}`,
    });
  }
  const validators = concat(...genesis.validators.map(({ address }) => address));
  const expected = concat(
    bigEndian(7 * 32, 32), bigEndian(genesis.consortiumId, 32), digest, ...contractTerms(genesis), // first, the offset of the validators
    bigEndian(validators.length, 32), validators, new Uint8Array(-validators.length & 31),
  );
  if (BYTECODES.some((known) => bytesEqual(input.slice(known.length), expected) && hex0x(keccak(input.slice(0, known.length))) === known.hash)) return;
  throw refused(`an unknown constructor created ${named}, so the deployer may take your money`, {
    field: "acceptCode", fix: `upgrade this client; or if you trust the deployer, ${ACCEPT}`,
  });
}

/**
 * The input of the deployer's first transaction, if that is a creation. Many providers keep only recent states, so the
 * search for its block starts at the newest.
 * @param {BrowserWallet} wallet @param {string} deployer
 */
async function creationInput(wallet, deployer) {
  let [before, at] = [-1, Number(await wallet.request({ method: "eth_blockNumber", params: [] }))]; // its nonce is used at `at`, and not at `before`
  for (let step = 1; at - before > 1; step *= 2) {
    const probe = before < 0 ? Math.max(0, at - step) : Math.floor((before + at) / 2);
    if (Number(await wallet.request({ method: "eth_getTransactionCount", params: [deployer, `0x${probe.toString(16)}`] }))) at = probe;
    else before = probe;
  }
  const { transactions } = await wallet.request({ method: "eth_getBlockByNumber", params: [`0x${at.toString(16)}`, true] });
  const creation = transactions.find((/** @type {any} */ tx) => tx.from.toLowerCase() === deployer && Number(tx.nonce) === 0 && !tx.to);
  return creation ? unhex(creation.input) : null;
}

/** The words that the constructor writes into the code. @param {Trust} trust @returns {Record<string, Uint8Array>} */
function immutablesOf({ genesis, digest, contract, domain, market }) {
  const [share, exitDelay, stake, unbondDelay] = contractTerms(genesis);
  const foundersPage = keccak(Uint8Array.of(0xd6, 0x94), contract, Uint8Array.of(1)).slice(12); // the contract's first CREATE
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
