import assert from 'node:assert/strict';
import { test } from 'node:test';
import { evict, numberIds, register } from './clients.js';
import { browser, openTab } from './fixture.js';
import { eventually, startBackdatedNode, startDev } from './nodes.js';

/** @typedef {import('./nodes.js').Step} Step */

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

/**
 * Returns a minute in the zone of the tab.
 * @param {number} time
 */
const localMinute = (time) => new Date(time).toLocaleTimeString('en-GB', { timeZone: 'Asia/Kolkata', timeStyle: 'short' });

test('a typed time shows what died then and why, and a burst takes one row', async (t) => {
  const night = Math.floor(Date.now() / MINUTE_MS) * MINUTE_MS - 20 * HOUR_MS;
  /** @type {(afterMs: number, action: Step['action'], id: string, text?: string) => Step} */
  const step = (afterMs, action, id, text) => ({
    at: night + afterMs, action, ns: 'default', id, text, ttl: 24 * HOUR_MS, spec: { service: id.split('-')[0], address: '10.0.0.9' },
  });
  const web = numberIds('web', 120);
  const rack = Array.from({ length: 12 }, (_, index) => `app${index}-1`);
  const node = await startBackdatedNode([
    ...[...web, ...rack, 'pay-1', 'pay-2', 'pay-3'].map((id) => step(-HOUR_MS, 'register', id)),
    step(-1, 'evict', 'pay-1'),
    ...web.map((id, index) => step(index * 400, index ? 'fail' : 'evict', id, 'signal KILL')),
    step(20_100, 'fail', 'pay-2', 'exit code 7'),
    step(30_100, 'leave', 'pay-3'),
    ...rack.map((id) => step(MINUTE_MS, 'evict', id)),
  ].sort((a, b) => a.at - b.at));
  const tab = await openTab(t, node);
  const { page } = tab;
  /** @type {(name: string, text: string) => Promise<void>} */
  const enter = async (name, text) => {
    await page.getByRole('textbox', { name, exact: true }).fill(text);
    await page.keyboard.press('Enter');
  };

  await tab.visit('#/events', /^Events$/);
  await tab.expectText('.event-day', /day, \d+ \w+ \d{4} UTC\+05:30/);
  await enter('Time', '25:61');
  await tab.expectText('#time-help', '“25:61” is not a time');
  await enter('Time', localMinute(night));
  await tab.expectText('h1', `121 deaths at ${localMinute(night)}`);
  assert.ok(decodeURIComponent(page.url()).endsWith(`at=${new Date(night).toISOString().replace('.000', '')}`));
  await tab.expectText('[aria-label="In that minute"]',
    /^\S+ 120 instances died web 119 failed: “signal KILL” and 1 evicted from \S+ on \S+ pay-2 pay failed: “exit code 7” 10\.0\.0\.9$/);
  await tab.expectText('[aria-label=After]', /12 instances died app11, app10 and 10 more services all evicted$/);
  await tab.expectText('[aria-label=Before]', /pay-1 pay was evicted by an operator 10\.0\.0\.9$/);
  await page.getByRole('button', { name: /12 instances died/ }).click();
  await eventually(async () => assert.equal(await page.locator('.burst li').count(), 12));
  await tab.expectAccessible();

  await page.getByRole('link', { name: 'All events' }).click();
  await tab.expectText('h1', /^122 events at/);
  await enter('Service', 'pay');
  await tab.expectText('[aria-label="In that minute"]', /^\S+ pay-3 pay left by itself \S+ \S+ pay-2 pay failed/);
  await tab.visit(`#/events?at=${localMinute(night + 5 * MINUTE_MS)}`, /^No failure at/);
  await tab.expectText('.lead', `The nearest was at ${localMinute(night + MINUTE_MS)}:00`);

  const inUTC = new Date(night).toISOString().slice(11, 16);
  await enter('Time', inUTC);
  await tab.expectText('h1', `No failure at ${inUTC}`);
  await page.getByRole('link', { name: `${inUTC} UTC` }).click();
  await tab.expectText('h1', `121 deaths at ${localMinute(night)}`);
  await enter('Time', `${new Date(night + 5 * MINUTE_MS).toISOString().slice(11, 16)} UTC`);
  assert.doesNotMatch(await tab.expectText('.lead', 'The nearest was'), /Did you mean/);

  tab.expectedFailures = /status of 400/;
  for (const query of ['type=constructor', 'cursor=__proto__', 'since=%2B275760-09-13T00:00:00Z']) {
    await tab.visit('#/connect', /Connect/);
    await tab.visit(`#/events?${query}`, /^Events$/);
    await tab.expectText('.view-warning', /^The node says: .* Show the newest events$/);
  }
});

test('a typed time finds a failed check too', async (t) => {
  const minute = Math.floor(Date.now() / MINUTE_MS) * MINUTE_MS - HOUR_MS;
  /** @type {(afterMs: number, action: Step['action'], id: string, text?: string) => Step} */
  const step = (afterMs, action, id, text) => ({ at: minute + afterMs, action, ns: 'default', id, text, ttl: 24 * HOUR_MS, spec: { service: id.split('-')[0] } });
  const node = await startBackdatedNode([
    ...['shop-1', 'blog-1', 'pay-1'].map((id) => step(-HOUR_MS, 'register', id)),
    step(1000, 'critical', 'shop-1', '502 Bad Gateway'),
    step(5 * MINUTE_MS, 'critical', 'blog-1', 'timeout'),
    step(5 * MINUTE_MS + 1000, 'evict', 'pay-1'),
  ]);
  const tab = await openTab(t, node);

  await tab.visit('#/events', /^Events$/);
  await tab.page.getByRole('textbox', { name: 'Time', exact: true }).fill(localMinute(minute));
  await tab.page.keyboard.press('Enter');
  await tab.expectText('h1', `1 failed check at ${localMinute(minute)}`);
  await tab.expectText('[aria-label="In that minute"]', /shop-1 shop became unhealthy: “502 Bad Gateway”$/);

  await tab.visit(`#/events?at=${localMinute(minute + 5 * MINUTE_MS)}`, /^2 failures at/);
  await tab.page.getByRole('link', { name: 'Deaths' }).click();
  await tab.expectText('h1', /^1 death at/);
});

test('a time is the most recent one, also when the clocks change', async (t) => {
  const page = await browser.newPage({ timezoneId: 'Europe/Berlin' });
  const node = await startDev();
  t.after(() => Promise.all([page.close(), node.kill()]));
  await page.goto(node.url);
  const autumn = '2026-10-25T05:00:30Z';
  const cases = [
    ['06:00', autumn, '2026-10-25T05:00'],
    ['06:01', autumn, '2026-10-24T04:01'],
    ['02:30', autumn, '2026-10-25T01:30'], // It came twice.
    ['02:30', '2026-03-29T05:00Z', '2026-03-28T01:30'], // It was skipped today.
    ['310', autumn, '2026-10-25T02:10'],
    ['08:10+01:00', autumn, '2026-10-24T07:10'],
    ['2026-10-20 03:10', autumn, '2026-10-20T01:10'],
    ['02:10 utc', autumn, '2026-10-25T02:10'],
    ['2026-10-20 03:10:31 UTC', autumn, '2026-10-20T03:10'],
    ['2026-10-20 03:10:31.250 UTC.', autumn, '2026-10-20T03:10'],
    ['03:10:07 UTC-03:30 on 2026-10-20', autumn, '2026-10-20T06:40'],
    ['03:10:07 on 2026-10-20', autumn, '2026-10-20T01:10'],
    ['2026-02-31 03:10', autumn, undefined],
  ];
  const parsed = await page.evaluate(async ({ module, cases }) => {
    const { parseMinute } = await import(module);
    return cases.map(([text, now]) => [text, now, new Date(parseMinute(text, Date.parse(String(now)))).toJSON()?.slice(0, 16)]);
  }, { module: `${node.url}/dashboard/events-time.js`, cases });
  assert.deepEqual(parsed, cases);
});

test('older events have pages, and a burst that fills a page can be skipped', async (t) => {
  const now = Date.now();
  /** @type {(agoMs: number, id: string) => Step} */
  const join = (agoMs, id) => ({ at: now - agoMs, action: 'register', ns: 'default', id, ttl: 24 * HOUR_MS, spec: { service: id.split('-')[0] } });
  const node = await startBackdatedNode([
    join(5 * HOUR_MS, 'first-1'),
    ...numberIds('meter', 300).map((id) => join(4 * HOUR_MS, id)),
    ...numberIds('job', 110).map((id, index) => join((220 - 2 * index) * MINUTE_MS, id)),
  ]);
  const tab = await openTab(t, node);
  await tab.visit('#/events', /^Events$/);
  await tab.expectText('.event-id', /^job-110 .* job-11$/);
  await tab.page.getByRole('link', { name: 'Older' }).click();
  await tab.expectText('.event-row', /^\S+ job-10 .* job-1 job registered \S+ 300 instances registered meter \S+ first-1 first registered$/);

  await tab.visit(`#/events?until=${new Date(now - 181 * MINUTE_MS).toISOString()}`, /^Events$/);
  await tab.expectText('.burst', 'At least 80 instances registered');
  await tab.page.getByRole('link', { name: /^Skip to before/ }).click();
  await tab.expectText('.event-id', /^first-1$/);
});

test('new events wait behind a button, and dropped ones are named', async (t) => {
  const node = await startDev('--event-max=150');
  const tab = await openTab(t, node);
  const { page } = tab;
  await tab.visit('#/events?type=died', /^Deaths$/);
  await tab.expectText('main', 'No deaths.');
  await register(node, 'first-1');
  await evict(node, 'first-1');
  const first = page.locator('.event-row[data-id="first-1"]');
  const place = await first.boundingBox();

  await register(node, 'second-1');
  await evict(node, 'second-1');
  await tab.button('Show 1 new death').waitFor();
  assert.deepEqual(await first.boundingBox(), place);
  await tab.button('Show 1 new death').click();
  await tab.expectText('.event-id', /^second-1 first-1$/);
  await tab.button(/^Show \d/).waitFor({ state: 'detached' });

  await eventually(async () => {
    await Promise.all(numberIds('busy', 100).map((id) => register(node, id)));
    assert.ok((await node.request('GET', '/v1/events?limit=1')).kept_since);
  });
  await page.reload();
  await tab.expectText('main', /second-1 .* first-1 .* Events before .* are no longer kept/);
});
