// Funding a UE: a deposit in the contract. vouchers.js lets the platform draw on it.

import { formatMoney } from "../wire/amounts.js";
import { concat, hex0x, utf8 } from "../wire/bytes.js";
import { refused, unavailable, outcomeUnknown } from "../wire/errors.js";
import { keccak } from "../wire/hashing.js";

/** @import { Session, Report } from "./session.js" */
/** @import { BrowserWallet } from "../types/index.d.ts" */

const DEPOSIT_FOR_SELECTOR = keccak(utf8("depositFor(address)")).slice(0, 4);
const DECLINED_CODES = [4001, 4100, 4200]; // EIP-1193: rejected by the user, not authorized, not supported
const NOT_SENT = /insufficient funds|OutOfFunds|user (rejected|denied)/i;

/**
 * The balance plus all that was spent. Unlike the balance alone, this sum does not fall when earlier tasks are paid.
 * @param {any} account
 */
export const totalDeposits = ({ balance, spent }) => BigInt(balance) + BigInt(spent);

/**
 * Deposit from `wallet`, or without one from the development faucet. Then wait until `isEnough(account)` is true.
 * @param {Session} session
 * @param {bigint} wei
 * @param {(account: any) => boolean} isEnough
 * @param {BrowserWallet | undefined} wallet
 * @param {number} maxWaitMs
 * @param {Report} report
 * @param {string} [acceptCode] the hash of unknown code that the wallet may pay into
 */
export async function deposit(session, wei, isEnough, wallet, maxWaitMs, report, acceptCode) {
  const doubt = await (wallet ? depositFromWallet(session, wei, wallet, report, acceptCode) : depositFromFaucet(session, wei, maxWaitMs, report));
  return session.retryUnavailable(async (turn) => {
    const account = await turn.account();
    if (isEnough(account)) return account;
    if (doubt) {
      throw outcomeUnknown(`your wallet may have made the deposit, though it said: ${doubt}`, {
        field: "balance", fix: "look at the wallet's transactions before you deposit again",
      });
    }
    throw outcomeUnknown("the deposit is on the chain, and a quorum has not attested it yet", { field: "balance" });
  }, maxWaitMs, report);
}

/** @param {Session} session @param {bigint} wei @param {number} maxWaitMs @param {Report} report */
async function depositFromFaucet(session, wei, maxWaitMs, report) {
  const node = await findFaucet(session);
  if (!node) {
    throw refused(`the account ${session.address} holds too little and this chain has no faucet`, {
      field: "balance", fix: `deposit with depositFor(${session.address}) on ${hex0x(session.trust.contract)}`,
    });
  }
  report("deposit", `asking the development faucet for ${formatMoney(wei)}`);
  const body = JSON.stringify({ address: session.address, wei: String(wei) });
  const path = `/v1/dev/faucet?id=${hex0x(crypto.getRandomValues(new Uint8Array(16)))}`; // a repeated request is not paid again
  await session.retryUnavailable(() => session.ask("POST", path, { body, node, timeoutMs: 30_000 }), maxWaitMs, report);
}

/** URL of a node with an open faucet; null if no node has one. @param {Session} session */
async function findFaucet(session) {
  const unreachable = [];
  const { items } = await session.get("/v1/servers");
  for (const url of new Set([session.firstNode, ...session.nodes, ...items.map((/** @type {any} */ server) => session.serverUrl(server))])) {
    if (!url) continue;
    const [[, reply]] = await session.exchange([url], { method: "GET", path: "/v1/info", timeoutMs: 5_000 });
    if (!reply || "reason" in reply) unreachable.push(url);
    else if (reply.status === 200 && JSON.parse(reply.text).development) return url;
  }
  if (unreachable.length) throw unavailable(`no reachable node has a faucet; silent: ${unreachable.join(", ")}`, { field: "balance" });
  return null;
}

/**
 * Resolves to the wallet's error message if that leaves open whether the transaction was sent.
 * @param {Session} session @param {bigint} wei @param {BrowserWallet} wallet @param {Report} report @param {string} [acceptCode]
 * @returns {Promise<string | undefined>}
 */
async function depositFromWallet(session, wei, wallet, report, acceptCode) {
  const { checkContract, isDevelopment, readCode } = await import("./code.js"); // few pages need it
  const { genesis, contract, exitDelayS } = session.trust;
  if (!session.isKeyKept && !isDevelopment(genesis)) {
    throw refused("this client's key is only in memory, so the deposit would be lost when it ends", {
      field: "storage", fix: "give connect a storage, such as folderStorage(path), or a key that you have saved",
    });
  }
  const chainId = `0x${genesis.chainId.toString(16)}`;
  let isSending = false;
  try {
    const [from] = await wallet.request({ method: "eth_requestAccounts" });
    if (BigInt(await wallet.request({ method: "eth_chainId" })) !== genesis.chainId) {
      await wallet.request({ method: "wallet_switchEthereumChain", params: [{ chainId }] });
    }
    // Many development chains share one id, and ether that is sent to an address without code is lost.
    const code = await readCode(wallet, contract);
    if (!code.length) throw new Error(`its chain has no contract at ${hex0x(contract)}`);
    const publishedBlock = async () => (await session.get("/v1/contract")).creation_block;
    await checkContract(session.trust, wallet, code, acceptCode, publishedBlock);
    // The ABI pads the address to 32 bytes.
    const data = hex0x(concat(DEPOSIT_FOR_SELECTOR, new Uint8Array(12), session.wallet.address));
    const value = `0x${wei.toString(16)}`;
    report("deposit", `asking your wallet for ${formatMoney(wei)}; taking it out again takes ${Math.ceil(exitDelayS / 60)} min`);
    isSending = true;
    await wallet.request({ method: "eth_sendTransaction", params: [{ from, to: hex0x(contract), value, data }] });
  } catch (error) {
    const { message = String(error), code = 0, field } = /** @type {Error & {code?: number, field?: string}} */ (error);
    if (field === "acceptCode") throw error;
    if (isSending && !DECLINED_CODES.includes(code) && !NOT_SENT.test(message)) return message || "nothing";
    throw refused(`your wallet made no deposit: ${message}`, {
      field: "balance", fix: `use an account with money on chain ${genesis.chainId}`,
    });
  }
}
