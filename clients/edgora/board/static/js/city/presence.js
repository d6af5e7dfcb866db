// Which devices the map shows. A fleet has new keys at each start, so those of earlier starts must make room.

import { END_PHASES } from "./phases.js";

const ROOMY = 12; // so many names can be read on a small screen
const RECENT_MS = 30_000;

// Return a map from each device that is drawn at time `t` to its server. `positions` is a rest.PositionList.
// While there is room, that is all of them. Otherwise it is those of the newest fleets, and those that were busy lately.
export function presentDevices(tracks, { items, silent = [] }, t) {
  const served = items.filter(({ server }) => Number.isInteger(server)).map(({ ue, server }) => [ue, server]);
  const all = new Map([...tracks.map(({ ue, source }) => [ue, source]), ...served]);
  if (all.size <= ROOMY) return all;
  const present = new Set(items.map(({ ue }) => ue));
  for (const ue of silent) present.delete(ue);
  for (const { ue, marks, startsAt } of tracks) {
    const last = marks.at(-1);
    if (startsAt < t + RECENT_MS && (!END_PHASES.has(last.phase) || t < last.at + RECENT_MS)) present.add(ue);
  }
  const shown = [...all].filter(([ue]) => present.has(ue));
  return new Map(shown.length ? shown : [...all].slice(-ROOMY));
}
