// The number of tasks that each server held over time. It is reconstructed from the current counts by undoing the
// ledger's recent events.

const END_EVENTS = new Set(["ResultFiled", "TaskReopened", "TaskEnded"]);

// Return [{id, points: [[ms, tasks], ...]}], one step function per server. `events` are in ledger order. `servers` is a
// list of rest.Server as of block `height`, so their `tasks` omit later events. `now` is the ledger's time in ms.
export function taskCountHistory(events, servers, height, now) {
  const executors = new Map(); // task -> server
  const ended = new Set(); // count each task's end once: a rejected result is followed by a second end event
  const changes = new Map(servers.map(({ id }) => [id, []]));
  const recordChange = (event, server, delta) => changes.get(server)?.push({ at: event.time_ms, delta, isInCount: event.height <= height });
  for (const event of events) {
    if (event.type === "TaskAssigned") {
      executors.set(event.task, event.data.executor);
      ended.delete(event.task);
      recordChange(event, event.data.executor, 1);
    } else if (END_EVENTS.has(event.type) && !ended.has(event.task)) {
      const server = executors.get(event.task) ?? event.data.executor ?? event.data.server;
      if (server === undefined) continue; // the task ended without being assigned
      ended.add(event.task);
      executors.delete(event.task);
      recordChange(event, server, -1);
    }
  }
  return servers.map(({ id, tasks }) => {
    const steps = changes.get(id);
    let count = tasks - steps.reduce((sum, { delta, isInCount }) => (isInCount ? sum + delta : sum), 0);
    const points = steps.length && events.length ? [[events[0].time_ms, Math.max(0, count)]] : [];
    for (const { at, delta } of steps) {
      count += delta;
      points.push([at, Math.max(0, count)]);
    }
    return { id, points: [...points, [now, Math.max(0, count)]] };
  });
}
