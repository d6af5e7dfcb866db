// Remote calls between the page and its worker, in both directions.

// Convert a client error to a plain object that postMessage can send.
const told = (error) => ({ detail: error.detail ?? error.message, fix: error.fix ?? null, field: error.field ?? null, passing: error.passing ?? false });

// Answer calls that arrive on `port`, a Worker or a worker's global scope, with the functions in `serves`. Return a
// function that calls the other side: `call("quote", job)` resolves to the result of the other side's `quote(job)`, or
// rejects with an Error that has `fix` and `field`.
export function line(port, serves) {
  const waiting = new Map();
  let last = 0;
  port.addEventListener("message", async ({ data }) => {
    if (data.name) {
      try {
        port.postMessage({ id: data.id, value: await serves[data.name](...data.given) });
      } catch (error) {
        port.postMessage({ id: data.id, error: told(error) });
      }
      return;
    }
    const { resolve, reject } = waiting.get(data.id);
    waiting.delete(data.id);
    if (data.error) reject(Object.assign(new Error(data.error.detail), data.error));
    else resolve(data.value);
  });
  return (name, ...given) => new Promise((resolve, reject) => {
    waiting.set(last += 1, { resolve, reject });
    port.postMessage({ id: last, name, given });
  });
}
