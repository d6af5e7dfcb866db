// The executor's log is not audited, so it causes no attempt.

import assert from "node:assert/strict";
import { test } from "node:test";

import { firstRung } from "../../../../clients/edgora/js/programs/ladder.js";
import { limitMet, needsOf, reasonOf } from "../../../../clients/edgora/js/programs/results.js";

const PAGE = 65_536;
const LADDER = { top: { fuel: 1e13, memoryPages: 32_768, outputBytes: 2 ** 28 }, fixed: {}, speed: 1e9, startPages: 1, inputBytes: 0 };
const delivery = (codeName, figures) => ({
  offer: { memoryPages: 2_000, outputOctets: 1_000 },
  certified: { codeName, fuelUsed: 1e6, spent: 1e5 },
  output: new Uint8Array(10),
  log: figures && { figures },
});

test("only the certified code says that a limit was met", () => {
  assert.equal(limitMet(delivery("OK", { memoryWanted: 1 })), undefined);
  assert.match(reasonOf(delivery("OK", { memoryWanted: 1 })), /its server says/);
  assert.equal(limitMet(delivery("MEMORY", null)), "memoryPages");
});

test("figures that contradict the certified ending do not size the next run", () => {
  const first = (figures) => firstRung(LADDER, needsOf(delivery("OK", figures)), true);
  assert.deepEqual(first({ memoryWanted: 2 ** 40, outputWanted: 2 ** 40, cpuMs: 1e9 }), first(null));
  const { tooLittleBytes } = needsOf(delivery("MEMORY", { peakMemory: 1 }));
  const hidden = { ...needsOf(delivery("OK", { peakMemory: 1 })), tooLittleBytes };
  assert.ok(firstRung(LADDER, hidden, true).memoryPages * PAGE > 2_000 * PAGE);
});
