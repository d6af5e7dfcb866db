// Remote calls between the page and its worker, in both directions.

// Convert a client error to a plain object that postMessage can send. `passing` marks a transient failure.
export const serializeError = (error) =>
  ({ detail: error.detail ?? error.message, fix: error.fix ?? null, field: error.field ?? null, rule: error.rule ?? null, passing: error.passing ?? false, code: error.code });

// Answer calls that arrive on `port`, a Worker or a worker's global scope, with the functions in `handlers`. Return a
// function that calls the other side: `call("quote", job)` resolves to the result of the other side's `quote(job)`, or
// rejects with an Error that has `fix` and `field`.
export function connectRpc(port, handlers) {
  const pending = new Map();
  let lastId = 0;
  let failure = null;
  port.addEventListener("error", (event) => {
    if (event instanceof ErrorEvent) return; // the worker has thrown, and runs on. A plain event says that it never started
    failure = Object.assign(new Error("the client could not be loaded"), { fix: "load this page again" });
    for (const { reject } of pending.values()) reject(failure);
  });
  port.addEventListener("message", async ({ data }) => {
    if (data.name) {
      try {
        port.postMessage({ id: data.id, value: await handlers[data.name](...data.args) });
      } catch (error) {
        port.postMessage({ id: data.id, error: serializeError(error) });
      }
      return;
    }
    const { resolve, reject } = pending.get(data.id);
    pending.delete(data.id);
    if (data.error) reject(Object.assign(new Error(data.error.detail), data.error));
    else resolve(data.value);
  });
  return (name, ...args) => new Promise((resolve, reject) => {
    if (failure) throw failure;
    lastId += 1;
    pending.set(lastId, { resolve, reject });
    port.postMessage({ id: lastId, name, args });
  });
}
