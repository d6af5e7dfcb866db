// Builds the `edgora submit` command that does the same as the form, quoted for a POSIX shell.

const SHELL_SAFE = /^[A-Za-z0-9_@%+=:,./-]+$/;

// Quote one word for sh. Throw if it contains a control character, because a terminal would act on that character when
// the command is pasted.
function shellQuote(word) {
  if (/[\u0000-\u001f\u007f-\u009f\u2028\u2029]/.test(word)) throw new Error("the name holds a control character: rename the file");
  return SHELL_SAFE.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

// Prefix a name that starts with "-", so that it is not parsed as an option.
const asPath = (name) => (name.startsWith("-") ? `./${name}` : name);

// Return the result's file name: next to the input, and never the input's own name.
export function resultName({ name, suffix }, path) {
  const stem = path.replace(/\.[^./]*$/, "");
  return `${path ? stem : "result"}-${name}${suffix}`;
}

// Return the command line. `kernel` is an entry from /board.json; its `file` is the kind of input that it takes.
// `path` is the input file, or "" for none. `options` is {name: value}. `nodes` are base URLs, the nearest first.
export function submitCommand({ kernel, path, options, nodes, out }) {
  const words = ["edgora", "submit"];
  if (kernel.file !== "nothing" && path) words.push(asPath(path));
  words.push("--kernel", kernel.name);
  for (const [name, value] of Object.entries(options)) words.push("--arg", `${name}=${value}`);
  for (const url of nodes) words.push("--node", url);
  words.push("--out", asPath(out), "--settled", "--yes");
  return words.map(shellQuote).join(" ");
}

// Return the command line for a ready model. It takes the photo at `path`, or else `texts`.
export const modelCommand = ({ task, path, texts, nodes }) =>
  ["edgora", task, ...nodes.flatMap((url) => ["--node", url]), ...(texts ? ["--", ...texts.map((text) => text.replace(/\s/g, " "))] : [asPath(path)])].map(shellQuote).join(" ");

// Return an error message unless `text` is empty or a whole number within the option's bounds. Otherwise return null.
export function optionError({ name, least, most }, text) {
  if (text === "") return null;
  if (!/^[0-9]{1,20}$/.test(text)) return `${name}: a whole number is needed`;
  const value = BigInt(text);
  if (value < BigInt(least) || (most !== null && value > BigInt(most))) return `${name}: ${least} to ${most ?? "any number"} are allowed`;
  return null;
}
