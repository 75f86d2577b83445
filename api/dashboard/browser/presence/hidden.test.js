import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../nodes.js';
import { ANN, Chat, TTL_MS } from './chat.js';
import { PlainChromium } from './plain-chromium.js';

test('a hidden tab keeps a 10 s lease for two minutes', { timeout: 600_000 }, async (t) => {
  const [chat, chromium] = [new Chat(), new PlainChromium()];
  t.after(() => Promise.all([chromium.close(), chat.stop()]));
  await chat.start();
  const ann = await chromium.open(`${chat.url}/?user=Ann`);
  await eventually(async () => assert.equal(await chromium.evaluate(ann, 'document.querySelector("#title").textContent'), 'lobby'));
  assert.equal((await chat.devices(ANN))[0].ttl_ms, TTL_MS);
  const before = await chat.epochs();
  await chromium.evaluate(ann, 'var ticks = []; setInterval(() => ticks.push(Date.now()), 1000)');

  await chromium.open('about:blank');
  await eventually(async () => assert.equal(await chromium.evaluate(ann, 'document.visibilityState'), 'hidden'));
  await sleep(120_000); // Chromium throttles only after the first minute

  assert.deepEqual(await chat.epochs(), before);
  assert.equal(await chromium.evaluate(ann, 'document.visibilityState'), 'hidden');
  /** @type {number[]} */
  const ticks = await chromium.evaluate(ann, '[...ticks, Date.now()]');
  const longestGap = Math.max(...ticks.slice(1).map((tick, i) => tick - ticks[i]));
  assert.ok(longestGap > 2 * TTL_MS, `Chromium has not throttled the tab: setInterval paused for at most ${longestGap} ms`);
});
