// The contracts of this build and of earlier releases. `python -m edgora.contracts.build` writes this file.
// `hash` is that of the code with zeros in place of its immutables, whose byte offsets follow.

/** @type {{hash: string, immutables: Record<string, number[]>}[]} */
export const SETTLEMENTS = [
  {"hash": "0xb7d22c349a5dd73eaa722bbe662988124754712ff10f1676d3278d4222fe8d1e", "immutables": {"CONSORTIUM_ID": [2127], "EXIT_DELAY": [2238, 10442], "FOUNDERS": [7247], "GENESIS": [2162, 8598], "LAMBDA_BPS": [2200, 12755, 13111], "LEDGER_DOMAIN": [6747, 9604], "MIN_STAKE": [2276, 7177], "UNBOND_DELAY": [2314, 2473, 3902, 4417, 5027, 9243, 10668], "_CHAIN_ID": [8393], "_DOMAIN": [8431]}},
  {"hash": "0xc06b6d42cfa9530ece345f0ab96ac1bc453370f4e8147796f31610edfc96a868", "immutables": {"CONSORTIUM_ID": [2042], "EXIT_DELAY": [2153, 7993], "GENESIS": [2077, 7368], "LAMBDA_BPS": [2115, 11032, 11388], "LEDGER_DOMAIN": [5602, 8530], "MIN_STAKE": [2191, 3476, 6013], "UNBOND_DELAY": [2229, 2432], "_CHAIN_ID": [7163], "_DOMAIN": [7201]}},
  {"hash": "0x3832690d896345a2b19ffd01d29ffe60c6bcca4d2e681c64420b572eeb19c4f6", "immutables": {"CONSORTIUM_ID": [2050], "EXIT_DELAY": [2161, 8052], "FOUNDERS": [5927], "GENESIS": [2085, 7292], "LAMBDA_BPS": [2123, 10957, 11313], "LEDGER_DOMAIN": [5449, 8589], "MIN_STAKE": [2199, 5860], "UNBOND_DELAY": [2237, 2440], "_CHAIN_ID": [7087], "_DOMAIN": [7125]}},
  {"hash": "0xa8e4e1f7b1915af7ce99da30d181f1fbdf7e453111ffa5aafcc02030cd9a8471", "immutables": {"CONSORTIUM_ID": [2007], "EXIT_DELAY": [2118, 7884], "FOUNDERS": [5850], "GENESIS": [2042, 7215], "LAMBDA_BPS": [2080, 10789, 11145], "LEDGER_DOMAIN": [5372, 8421], "MIN_STAKE": [2156, 5783], "UNBOND_DELAY": [2194, 2397], "_CHAIN_ID": [7010], "_DOMAIN": [7048]}},
  {"hash": "0x6b8e449d4e957b7f1295a29ee96a8150e4fe3d13f17ef66c84b19a29b7cb385c", "immutables": {"CONSORTIUM_ID": [2128], "EXIT_DELAY": [2239, 10443], "FOUNDERS": [7248], "GENESIS": [2163, 8599], "LAMBDA_BPS": [2201, 12756, 13112], "LEDGER_DOMAIN": [6748, 9605], "MIN_STAKE": [2277, 7178], "UNBOND_DELAY": [2315, 2474, 3903, 4418, 5028, 9244, 10669], "_CHAIN_ID": [8394], "_DOMAIN": [8432]}},
];

/** @type {{hash: string, immutables: Record<string, number[]>}[]} */
export const SHARED_CONTRACTS = [
  {"hash": "0x6b1f6b1e869ad1f5aed526a381e452b29ff99afe53b17b496be7343430599639", "immutables": {}},
  {"hash": "0x23142e98a58ea98b4694b61f79a8059911527c4c286ae2d2dc27c1f11a8a0bdb", "immutables": {}},
  {"hash": "0xd80da98998df69af8cd5637b370ac495c6a20a666f6dc3976f23e19e9aea2f4e", "immutables": {}},
  {"hash": "0x709a7d45f904bb09914b30b9e0ed4227f09076c2c60539a21fa577352b794f68", "immutables": {}},
];

/** What a transaction that creates a Settlement has before the constructor's arguments. */
export const BYTECODES = [
  {"hash": "0xb1eb8e3d5e63d2fe70b7ed369f5280427cafdf16aec864fac50d07b730788d22", "length": 14507},
  {"hash": "0xd8e3de5ff41b1bef2ea7ea64957550eed31b00009312f7deb8cf201f49185f94", "length": 12736},
  {"hash": "0x093b8dc535578e578513fc90a08362ac7f5269516a1f884dc0fd231359c2aaf1", "length": 12639},
  {"hash": "0x785cd8771beabf9196c406badbefc49b0488a276d0e29881e723ac67a981c361", "length": 12495},
  {"hash": "0x888cd8307b7ab00e008e1ed30a8a7562834cfd649cadcc61aca5a5bed935a26e", "length": 14508},
];

/** What a transaction that creates a Regions has before the constructor's arguments. */
export const SHARED_BYTECODES = [
  {"hash": "0xea7c7576764a8aed6f79fd14920fc2e88c1389b9da2259c4c54d7dfd8cfca329", "length": 15166},
  {"hash": "0xd6c1cb1792beb259bc30fdc2226bcfb51ffc1941b7dec07c4ea8f54c0459bd5b", "length": 13423},
  {"hash": "0x3bbd36a0408902b39a009e0bdbe8eca9f370059e535dd3fc0cae0fed40bcc848", "length": 13284},
  {"hash": "0x5c5cb11d016ccc160cab1df6e98ea4c68404434bd0d9d4ab1323947e34cc342d", "length": 15167},
];
