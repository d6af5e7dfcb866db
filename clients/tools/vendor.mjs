// Copies libraries from node_modules into the JavaScript client and the board, and writes the shipped kernels as a module.
//
//   node clients/tools/vendor.mjs            writes them
//   node clients/tools/vendor.mjs --check    says what differs; make check runs it

import { createHash } from "node:crypto";
import { mkdirSync, readFileSync, existsSync, readdirSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { fileURLToPath } from "node:url";

const ROOT = new URL("../../", import.meta.url);
const PACKAGE = new URL("clients/edgora/", ROOT);
const KERNELS = new URL("services/edgora/kernels/", ROOT);
const LIBRARIES = {
  "js/vendor": {
    "@noble/secp256k1": ["index.js", "index.d.ts", "LICENSE"],
    "@noble/hashes": ["sha3.js", "sha3.d.ts", "utils.js", "utils.d.ts", "_u64.js", "_u64.d.ts", "LICENSE"],
    "@huggingface/tokenizers": ["dist/tokenizers.min.mjs", "LICENSE"],
  },
  "board/static/vendor": { uplot: ["dist/uPlot.esm.js", "dist/uPlot.min.css", "LICENSE"] },
};

/** @returns {Map<string, Buffer | string>} path and content of each file of one vendor folder */
function vendorFiles(folder, libraries) {
  const files = new Map();
  const rows = [];
  for (const [library, names] of Object.entries(libraries)) {
    const source = new URL(`node_modules/${library}/`, ROOT);
    const { version, license } = JSON.parse(readFileSync(new URL("package.json", source), "utf8"));
    for (const name of names) {
      const content = readFileSync(new URL(name, source));
      const place = `${library.replace("@", "").replace("/", "-")}/${basename(name)}`;
      files.set(`${folder}/${place}`, content);
      rows.push(`| ${place} | ${version} | ${license} | ${createHash("sha256").update(content).digest("hex")} |`);
    }
  }
  return files.set(`${folder}/README.md`, `# Libraries of others

Copied from npm, unchanged, by \`clients/tools/vendor.mjs\`; \`make check\` compares them.

| file | version | licence | SHA-256 |
|---|---|---|---|
${rows.join("\n")}
`);
}

/** @returns {Map<string, Buffer | string>} path below clients/edgora, and content */
function expectedFiles() {
  const files = new Map(Object.entries(LIBRARIES).flatMap(([folder, libraries]) => [...vendorFiles(folder, libraries)]));
  const kernels = readdirSync(KERNELS).map((name) => `${name}/${name}.json`).filter((name) => existsSync(new URL(name, KERNELS))).sort().map((name) => {
    const manifest = JSON.parse(readFileSync(new URL(name, KERNELS), "utf8"));
    const wasm = readFileSync(new URL(name.replace(".json", ".wasm"), KERNELS)).toString("base64");
    return `  ${manifest.name}: ${JSON.stringify({ ...manifest, wasm })},\n`;
  });
  files.set("js/kernels/shipped.js", `// Made by clients/tools/vendor.mjs from services/edgora/kernels.

/** @type {Record<string, import("./manifest.js").Manifest & {wasm: string}>} */
export const SHIPPED = {
${kernels.join("")}};
`);
  return files;
}

const old = [];
for (const [name, content] of expectedFiles()) {
  const place = new URL(name, PACKAGE);
  if (process.argv.includes("--check")) {
    let now = null;
    try {
      now = readFileSync(place);
    } catch {
      // it is missing, which is a difference
    }
    if (now === null || !now.equals(Buffer.from(content))) old.push(fileURLToPath(place));
  } else {
    mkdirSync(new URL(".", place), { recursive: true });
    writeFileSync(place, content);
  }
}
if (old.length) {
  console.error(`not as npm and the kernels have it; run node clients/tools/vendor.mjs:\n${old.join("\n")}`);
  process.exit(1);
}
