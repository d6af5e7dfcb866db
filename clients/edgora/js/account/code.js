// The check that comes before a deposit: is the code at the consortium's address known? (edgora.contracts.known)

import { contractTerms } from "../keys/region.js";
import { bigEndian, bytesEqual, concat, hex0x, unhex } from "../wire/bytes.js";
import { refused } from "../wire/errors.js";
import { keccak } from "../wire/hashing.js";
import { SETTLEMENTS, SHARED_CONTRACTS } from "./contracts.js";

/** @import { Trust } from "../keys/trust.js" */
/** @import { BrowserWallet } from "../types/index.d.ts" */

/** The code at an address of the wallet's chain. @param {BrowserWallet} wallet @param {Uint8Array} address */
export const readCode = async (wallet, address) => unhex(await wallet.request({ method: "eth_getCode", params: [hex0x(address), "latest"] }));

/**
 * Throw unless the contract has the code of this build or of a release, with the terms of the genesis document, or code
 * whose hash is `acceptCode`.
 * @param {Trust} trust
 * @param {Uint8Array} code at the contract's address
 * @param {Uint8Array} sharedCode at the address of a region's shared contract; empty for a consortium with its own
 * @param {string | undefined} acceptCode
 */
export function checkCode(trust, code, sharedCode, acceptCode) {
  const hash = hex0x(keccak(code, sharedCode));
  if (acceptCode?.toLowerCase().replace(/^(0x)?/, "0x") === hash) return;
  // A region's address follows from its code, so only the shared contract can be another.
  const isKnown = trust.sharedContract
    ? SHARED_CONTRACTS.some((version) => version.hash === hex0x(keccak(sharedCode)))
    : SETTLEMENTS.some((version) => isBuiltFrom(version, code, immutablesOf(trust)));
  if (isKnown) return;
  throw refused(`the contract ${hex0x(trust.contract)} has unknown code with hash ${hash}, so it may keep your money`, {
    field: "acceptCode",
    fix: "upgrade this client; or if you trust that code, give its hash as acceptCode, or to `edgora wallet deposit --accept-code`",
  });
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
