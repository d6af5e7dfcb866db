// The wallet of the visitor's browser (EIP-1193). It is taught the platform's chain, and gets play money for a deposit.

const UNKNOWN_CHAIN = 4902; // EIP-3326
const GAS_WEI = 10n ** 16n;

function request(call) {
  if (!window.ethereum) throw new Error("this browser has no wallet");
  return window.ethereum.request(call);
}

// Ask the wallet to add the chain whose URL the board was given (EIP-3085).
export function addChain(platform, chainId) {
  const nativeCurrency = { name: "Ether", symbol: "ETH", decimals: 18 };
  const chain = { chainId, chainName: `Edgora's chain ${BigInt(chainId)}`, rpcUrls: [platform.config.chain_rpc], nativeCurrency };
  return request({ method: "wallet_addEthereumChain", params: [chain] });
}

// Pass on a request of the client.
export async function askWallet(platform, call) {
  if (call.method === "eth_sendTransaction" && platform.config.development) await topUp(platform, call.params[0]);
  try {
    return await request(call);
  } catch (error) {
    // Some wallets wrap the code in an internal error.
    const isUnknown = [error.code, error.data?.originalError?.code].includes(UNKNOWN_CHAIN);
    if (call.method !== "wallet_switchEthereumChain" || !isUnknown || !platform.config.chain_rpc) throw error;
    await addChain(platform, call.params[0].chainId);
    return request(call); // to add a chain need not select it
  }
}

// A visitor's own account is empty on a development chain. If no node has the faucet, the wallet says what is missing.
async function topUp(platform, { from, value }) {
  const body = JSON.stringify({ address: from.toLowerCase(), wei: String(BigInt(value) + GAS_WEI) });
  for (const { url } of platform.nodes) {
    const options = { method: "POST", headers: { "Content-Type": "application/json" }, body, signal: AbortSignal.timeout(30_000) };
    if ((await fetch(`${url}/v1/dev/coins`, options).catch(() => null))?.ok) return;
  }
}
