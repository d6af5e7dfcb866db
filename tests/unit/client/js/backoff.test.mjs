// A client that waits for a quorum asks ever less often. test_js_client.py runs this file.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Session } from "../../../../clients/edgora/js/account/session.js";
import { NoQuorum } from "../../../../clients/edgora/js/wire/errors.js";

for (const [outageMs, most, lateMs] of [[1_000, 5, 300], [4_000, 12, 1_000], [300_000, 115, 3_000]]) {
  test(`pauses grow with an outage of ${outageMs} ms`, async ({ mock }) => {
    let [nowMs, attempts] = [0, 0];
    mock.method(globalThis, "setTimeout", (then, ms) => {
      nowMs += ms;
      queueMicrotask(then);
    });
    const session = { waitClockMs: () => nowMs, link: {}, view() { return this; }, urlsInOrder: () => ["one"] };
    const attempt = async () => {
      attempts += 1;
      if (nowMs < outageMs) throw new NoQuorum("2 of 4 validators are connected");
    };
    await Session.prototype.retryUnavailable.call(session, attempt, 600_000, () => {});
    assert.ok(attempts <= most, `${attempts} attempts`);
    assert.ok(nowMs <= outageMs + lateMs, `it went on after ${nowMs} ms`);
  });
}
