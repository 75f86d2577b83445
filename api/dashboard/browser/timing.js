// Tests that assert an upper bound on real time, as in internal/tools/testenv/timing.go.

import assert from 'node:assert/strict';
import { test } from 'node:test';

/**
 * Declares a test whose bound a busy machine could miss. `npm run test-timing` runs only these, and SKIP_TIMING leaves them out.
 * @param {string} name
 * @param {(t: import('node:test').TestContext) => Promise<() => Promise<string | undefined>>} setUp returns an attempt, which runs up to
 *   three times. An attempt returns a text if it has missed the bound. It throws for every other fault, which fails the test at once.
 */
export function timingTest(name, setUp) {
  test(`timing: ${name}`, { skip: process.env.SKIP_TIMING ? 'it bounds real time: run make test-timing' : false }, async (t) => {
    const attempt = await setUp(t);
    const missed = [];
    while (missed.length < 3) {
      const miss = await attempt();
      if (!miss) return;
      t.diagnostic(`attempt ${missed.push(miss)} of 3: ${miss}`);
    }
    assert.fail(`all three attempts missed the bound:\n${missed.join('\n')}`);
  });
}
