import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { drain, numberIds, register, registerAndFallSilent } from './clients.js';
import { openTab } from './fixture.js';
import { eventually, runCommand, startCommand, startDev } from './nodes.js';

/**
 * Returns what the explanation of an expiry says: when, after which silence, TTL and delay, and whether the leader stalled.
 * @param {string} text
 */
function readFacts(text) {
  const durations = [...text.matchAll(/([\d.]+) ?(ms|s)\b/g)].slice(0, 3);
  return {
    time: text.match(/\d\d:\d\d:\d\d/)?.[0],
    // From 10 s on, the command rounds more than the page.
    durationsMs: durations.map(([, number, unit]) => Math.min(10_000, Number(number) * (unit === 's' ? 1000 : 1))),
    leader: text.match(/had run without a stall|had not stalled|was not counted against/)?.[0],
  };
}

test('a client appears, is frozen, runs out, and its death is explained as by rollcall why', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await tab.visit('#/', /Nobody is registered yet/);
  await tab.expectText('main', `${node.url}/v1/leases/hello`);
  await tab.expectAccessible();

  // cat ends when the client is killed, because its input is closed then.
  const client = startCommand('run', `--addr=${node.url}`, '--service=web', '--id=web-1', '--ttl=9s', '--', 'cat');
  t.after(() => client.kill('SIGKILL'));
  await tab.row('web-1', 'alive').waitFor();
  await tab.expectText('h1', /^1 alive$/);
  await eventually(async () => assert.ok((await node.request('GET', '/v1/leases/web-1')).renewals > 0));

  // The page records how the silent line looks, so that a slow test misses nothing.
  const looks = await tab.page.evaluateHandle(() => {
    const seen = new Set();
    new MutationObserver(() => {
      for (const arc of document.querySelectorAll('.row[data-state=silent] svg')) seen.add(arc.innerHTML);
    }).observe(document, { subtree: true, attributes: true, childList: true });
    return seen;
  });
  client.kill('SIGSTOP');
  await tab.row('web-1', 'expired').click();
  assert.ok((await looks.evaluate((seen) => seen.size)) > 1, 'the ring did not run out before the lease expired');

  const sentence = await tab.expectText('.notice .sentence', 'web-1');
  const why = await runCommand('why', 'web-1', `--addr=${node.url}`);
  assert.match(sentence, /^web-1 went silent\. Its lease expired .* dev decided\./);
  assert.match(why, /fell silent and expired.* Node dev, the leader/s);
  assert.deepEqual(readFacts(sentence), readFacts(why));
  assert.equal(readFacts(why).durationsMs[1], 9000);
  await tab.expectText('[role=status]', 'web-1');
});

test('the keyboard reaches lines, deaths and an instance', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await Promise.all(numberIds('web', 8).map((id) => register(node, id)));
  await Promise.all([drain(node, 'web-5'), registerAndFallSilent(node, 'web-9')]);
  await tab.visit('#/', /^7 alive, 1 draining$/);
  const { keyboard } = tab.page;
  const focused = tab.page.locator(':focus');

  await eventually(async () => {
    await keyboard.press('Tab');
    assert.equal(await tab.row('web-1').and(focused).count(), 1);
  });
  assert.notEqual(await focused.evaluate((element) => getComputedStyle(element).outlineStyle), 'none');
  await keyboard.press('ArrowDown');
  await tab.row('web-2').and(focused).waitFor();
  await keyboard.press('Enter');
  await tab.expectText('.notice', 'web-2');
  await keyboard.press('Escape');
  await tab.page.locator('.notice').waitFor({ state: 'detached' });
  await tab.row('web-2').and(focused).waitFor();

  await keyboard.press('n');
  const sentence = await tab.expectText('.notice .sentence', /web-9 .*never renewed/);
  await keyboard.press('c');
  await eventually(async () => {
    assert.equal((await tab.page.evaluate(() => navigator.clipboard.readText())).replace(/\s/g, ' '), sentence);
  });
  await tab.expectAccessible();

  await keyboard.press('/');
  await tab.page.getByLabel('Find an id').and(focused).waitFor();
  await keyboard.type('web-5');
  await keyboard.press('Enter');
  await tab.expectText('h1', /web-5 .*drain/);
});

test('a large service is a canvas with a real list beside it', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await Promise.all(numberIds('job', 130).map((id) => register(node, id)));
  await tab.visit('#/', /^130 alive$/);
  const canvas = tab.page.getByRole('img', { name: /130/ });
  const isPainted = (/** @type {HTMLCanvasElement} */ element) =>
    element.getContext('2d')?.getImageData(0, 0, element.width, element.height).data.some(Boolean);
  await eventually(async () => assert.ok(await canvas.evaluate(isPainted)));

  await node.request('DELETE', '/v1/leases/job-7?evict=true');
  await tab.row('job-7', 'evicted').waitFor();
  await tab.button(/^List/).click();
  await tab.expectText('table', /job-1 alive/);
  assert.equal(await tab.page.locator('tbody tr').count(), 100);
  await tab.button(/^Next/).click();
  await tab.expectText('table', /job-130 alive/);
  await tab.expectAccessible();
});

test('all views share one stream, and none works in a hidden tab', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await register(node, 'web-1');
  const views = Object.entries({ '#/lease/web-1': /web-1/, '#/mail': /No message/, '#/cluster': /leads/, '#/': /alive/ });
  for (const [route, headline] of views) await tab.visit(route, headline);
  await eventually(() => assert.equal(tab.openStreams.size, 1));
  assert.equal(tab.streamsOpened, 1);

  for (const [index, [route, headline]] of views.entries()) {
    await tab.visit(route, headline);
    await tab.setHidden(true);
    await eventually(() => assert.equal(tab.openStreams.size, 0));
    const before = await tab.countWork();
    await register(node, `late-${index}`);
    await sleep(3200); // longer than a view waits between two requests
    assert.deepEqual(await tab.countWork(), before, `${route} worked in a hidden tab`);
    await tab.setHidden(false);
  }
  await tab.expectText('h1', /^5 alive$/);
  await eventually(() => assert.equal(tab.openStreams.size, 1));
});

test('an empty overview leads to the deaths of a whole day', async (t) => {
  const tab = await openTab(t, await startDev());
  await tab.visit('#/', /Nobody is registered yet/);
  await tab.page.getByRole('button', { name: 'Show who was alive within 24 hours' }).click();
  await tab.expectText('.spans [aria-pressed=true]', '24 hours');
});
