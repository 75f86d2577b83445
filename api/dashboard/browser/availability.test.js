// The view Availability.

import assert from 'node:assert/strict';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { evict, register, registerAndFail } from './clients.js';
import { openTab } from './fixture.js';
import { eventually, runCommand, startBackdatedNode, startCluster, startDev } from './nodes.js';

/** @import { Step } from './nodes.js' */
/** @import { Tab } from './tab.js' */

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
const REPORT = /\/v1\/availability\/report\?/;

/** @param {number} time */
const utcDate = (time) => new Date(time).toISOString().slice(0, 10);

/** @type {(tab: Tab, name: string) => import('playwright-core').Locator} */
const link = (tab, name) => tab.page.locator('main').getByRole('link', { name, exact: true });

/** @param {Tab} tab */
const shownNames = (tab) => tab.page.locator('.report tbody tr').evaluateAll((rows) => rows.map((row) => row.dataset.name));

/** @type {(tab: Tab, names: string[]) => Promise<void>} */
const expectNames = (tab, names) => eventually(async () => assert.deepEqual(await shownNames(tab), names));

/** @param {Tab} tab */
const reportQueries = (tab) => tab.requestedUrls.filter((url) => REPORT.test(url)).map((url) => Object.fromEntries(new URL(url).searchParams));

/**
 * @param {Tab} tab
 * @param {string} format
 */
async function download(tab, format) {
  const [file] = await Promise.all([tab.page.waitForEvent('download'), tab.button(`Download ${format}`).click()]);
  return { name: file.suggestedFilename(), content: await text(await file.createReadStream()) };
}

/**
 * Responds in place of the node with a report of some things.
 * @param {Tab} tab
 * @param {object[]} things have the fields that differ from a service without an outage
 */
function mockReport(tab, things) {
  const flawless = { ns: 'default', kind: 'service', outages: 0, down_ms: 0, longest_ms: 0, silenced_ms: 0, unknown_ms: 0, excused_ms: 0, observed_ms: 31 * DAY_MS };
  const json = { since: '2026-12-01T00:00:00Z', until: '2027-01-01T00:00:00Z', things: things.map((thing) => ({ ...flawless, ...thing })) };
  return tab.page.route(REPORT, (route) => route.fulfill({ json }));
}

test('Availability shows real outages by the day, and a link shows the same in another zone', async (t) => {
  const midnight = Date.parse(utcDate(Date.now() - 2 * DAY_MS));
  const day = utcDate(midnight);

  /** @type {(hours: number, action: Step['action'], id: string, fields?: Partial<Step>) => Step} */
  const step = (hours, action, id, fields) => ({ at: midnight + hours * HOUR_MS, action, ns: 'default', id, ...fields });
  /** @type {(hours: number, id: string, ns?: string) => Step} */
  const join = (hours, id, ns = 'default') => step(hours, 'register', id, { ns, ttl: 7 * DAY_MS, spec: { service: id.split('-')[0] } });
  const node = await startBackdatedNode([
    join(-7, 'shop-1'), join(-7, 'blog-1'), join(-7, 'wiki-1', 'staging'),
    step(2, 'evict', 'shop-1'), join(3, 'shop-1'),
    step(20, 'evict', 'shop-1'), join(22.5, 'shop-1'), // In India, this is on the next day.
  ], ['--event-age=7d']);
  const tab = await openTab(t, node);
  const { page } = tab;

  await tab.visit('#/service/shop', /^shop is up$/);
  await link(tab, 'By month').click();
  await tab.expectText('.lead', /^Namespace default, from \d{4}-\d\d-01 00:00 to .* in the time zone Asia\/(Kolkata|Calcutta)\.$/);
  assert.match(page.url(), /month=\d{4}-\d\d&tz=Asia/);
  await expectNames(tab, ['shop']);

  await page.getByLabel('From').fill(day);
  await page.getByLabel('to', { exact: true }).fill(day);
  await tab.button('Show').click();
  await tab.expectText('h1', `Availability on ${day}`);
  await tab.expectText('.report tbody', /^shop service 95\.83 % 1 1 h 1 h$/);
  const inIndia = new URL(page.url()).hash;

  await page.getByLabel('Time zone').selectOption('UTC');
  await tab.expectText('.report tbody', /^shop service 85\.41 % 2 3 h 30 min 2 h 30 min$/);
  await tab.visit(inIndia, /^Availability on/);
  await tab.expectText('.report tbody', /^shop service 95\.83 %/);
  await link(tab, 'Use UTC').click();

  await page.getByLabel('Filter by name').fill('');
  await page.keyboard.press('Enter');
  await tab.expectText('.report tbody', /^shop service 85\.41 % .* blog service 100 % 0$/);
  await tab.expectText('h2', /^1 of 2 services had an outage$/);
  await tab.expectAccessible();

  await link(tab, 'All namespaces').click();
  await expectNames(tab, ['shop', 'blog', 'wiki']);
  await link(tab, 'wiki').click();
  await tab.expectText('h1', /^wiki is up$/);
});

test('Availability counts the runs of a job, and downloads with the token and under a prefix', async (t) => {
  const [node] = await startCluster({ secured: true });
  const tab = await openTab(t, node);
  const { page } = tab;
  tab.expectedFailures = /status of (401|502)/;
  await register(node, 'web-1');
  for (const exit of [0, 1, 0]) await node.request('POST', `/v1/leases/backup/ping?ttl=25h&exit=${exit}`);

  // A proxy that strips the prefix, and refuses all other paths.
  await page.route(`${node.url}/**`, async (route) => {
    const url = route.request().url();
    if (!url.startsWith(`${node.url}/rollcall/`)) return route.fulfill({ status: 404 });
    return route.fallback({ url: url.replace('/rollcall/', '/') });
  });

  const from = utcDate(Date.now() - 3 * DAY_MS);
  await page.goto(`${node.url}/rollcall/#/availability?from=${from}&tz=UTC`);
  await page.locator('#token').fill(node.admin?.token ?? '');
  await page.keyboard.press('Enter');
  await tab.expectText('[data-name=backup] [data-label$=runs]', /^2 unknown before \d{4}-\d\d-\d\d 1$/);

  const json = await download(tab, 'JSON');
  assert.match(json.name, new RegExp(`^availability-${from}-to-[\\d-]+\\.json$`));
  assert.deepEqual(JSON.parse(json.content).things.map((/** @type {{name: string}} */ { name }) => name).sort(), ['backup', 'web']);

  await link(tab, 'Jobs').click();
  await expectNames(tab, ['backup']);
  const csv = await download(tab, 'CSV');
  assert.match(csv.content, /^[^\n]*percent[^\n]*\n[^\n]*job,backup[^\n]*\n$/);

  await page.route(/format=csv/, (route) => route.fulfill({ status: 502, body: 'Bad Gateway' }));
  await tab.button('Download CSV').click();
  await tab.expectText('[role=alert]', /^Nothing was downloaded\. .*502/);
});

test('an outage during a silence is shown apart, and lowers no percentage', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await register(node, 'web-1');
  await node.request('POST', '/v1/silences', { match: 'service', name: 'web', for_ms: HOUR_MS });
  await runCommand('expect', 'service', 'web', '--grace=1s', '--addr', node.url);
  await tab.visit('#/service/web', /^web is up$/);

  await evict(node, 'web-1');
  await tab.expectText('.availability', /^Available 100 % .* it was down during a silence\. That time does not count\. Down .*, silenced/);
  await link(tab, '90 days').click();
  await tab.expectText('.outage-strip', /1 outage, silenced\..* it was down during a silence\..* not over yet, silenced$/);

  await link(tab, 'By month').click();
  await tab.expectText('[data-name=web] :is([data-label=Available], [data-label=Outages], [data-label=Down], [data-label=Silenced])', /^100 % 0 [\d.]+ m?s$/);
});

test('Availability sorts, filters and prints 10,000 things after one request', async (t) => {
  const tab = await openTab(t, await startDev());
  const { page } = tab;
  const markup = `"<b data-written>'`;
  await mockReport(tab, [
    ...Array.from({ length: 9997 }, (_, index) => ({ name: `web-${index + 1}` })),
    { name: 'blip', outages: 1, down_ms: 1, longest_ms: 1 },
    { name: markup, watched: true, outages: 3, down_ms: HOUR_MS, longest_ms: 40 * MINUTE_MS, silenced_ms: 2 * HOUR_MS, unknown_ms: 3 * HOUR_MS, excused_ms: 4 * HOUR_MS },
    { name: 'archive', kind: 'job', observed_ms: 0, unknown_ms: 31 * DAY_MS },
  ]);

  await tab.visit('#/availability?month=2026-12&tz=UTC', /^Availability in December 2026$/);
  await tab.expectText('.report tbody', `${markup} watched service 99.86 % 3 1 h 40 min 2 h 3 h 4 h blip service 99.99 % 1 1 ms 1 ms web-1 service 100 % 0 web-2 `);
  await tab.expectText('.page-links', '1 to 100 of 10,000');
  assert.equal(await page.locator('[data-written]').count(), 0);

  await link(tab, 'Available').click();
  await tab.expectText('.report tbody', /^web-1 /); // A thing without a percentage comes last in both orders.
  await link(tab, 'Next').click();
  await tab.expectText('.report tbody', /^web-101 /);
  await link(tab, 'Unknown').click();
  await tab.expectText('.report tbody', /^archive job no time counts 31 days unknown "<b/);
  await tab.expectText('[aria-sort=descending]', /^Unknown$/);

  await page.getByLabel('Filter by name').fill('WEB-99');
  await page.keyboard.press('Enter');
  await tab.expectText('.page-links', '1 to 100 of 109');
  await page.evaluate(() => dispatchEvent(new Event('beforeprint')));
  assert.equal((await shownNames(tab)).length, 109);
  await page.evaluate(() => dispatchEvent(new Event('afterprint')));

  await page.getByLabel('Filter by name').fill('nothing');
  await page.keyboard.press('Enter');
  await tab.expectText('.list-empty', /^No name matches\./);
  assert.ok(reportQueries(tab).length <= 2, `got ${reportQueries(tab).length} requests, want one, or two on a slow machine`);
});

test('a range of days follows the clocks of its zone', async (t) => {
  const tab = await openTab(t, await startDev());
  await mockReport(tab, []);

  const ranges = [
    ['Europe/Berlin', '2026-10-25', '2026-10-24T22:00', '2026-10-25T23:00'], // The day has 25 hours.
    ['America/Santiago', '2026-09-06', '2026-09-06T04:00', '2026-09-07T03:00'], // The day begins at 01:00.
    ['Pacific/Kiritimati', '2026-12-31', '2026-12-30T10:00', '2026-12-31T10:00'],
  ];
  for (const [zone, day, since, until] of ranges) {
    await tab.visit(`#/availability?from=${day}&to=${day}&tz=${zone}`, new RegExp(day));
    await eventually(() => assert.deepEqual(reportQueries(tab).at(-1), { ns: 'default', since: `${since}:00.000Z`, until: `${until}:00.000Z` }));
  }
});

test('Availability says when it is empty, when its address is wrong, and when it is out of date', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { page } = tab;
  tab.expectedFailures = /status of (400|502)|ERR_CONNECTION/;

  await tab.visit('#/', /./);
  await page.getByRole('navigation').getByRole('link', { name: 'Availability' }).click();
  await tab.expectText('.list-empty', /^No service, machine or job is known in this time\./);

  const problems = {
    'month=2026-13': 'no valid month',
    'from=2026-02-30&to=2026-03-05': 'no valid days',
    'from=2026-03-05&to=2026-03-04': 'The first day is after the last one.',
    'tz=Mars/Olympus': 'knows no time zone Mars/Olympus',
    'month=2020-01': 'The node says:',
  };
  for (const [params, words] of Object.entries(problems)) {
    await tab.visit(`#/availability?${params}`, /^Availability/);
    await tab.expectText('.lead', words);
  }

  await registerAndFail(node, 'web-1', 'panic');
  await page.route(REPORT, (route) => route.fulfill({ status: 502, body: 'Bad Gateway' }));
  await page.locator('[aria-label=Month] a').first().click();
  await tab.expectText('.band', 'sends no availability report');
  await page.unroute(REPORT);
  await expectNames(tab, ['web']);

  await node.kill();
  await tab.expectText('.band', 'has not responded');
  await expectNames(tab, ['web']);
});

test('the header keeps to one line on a laptop', async (t) => {
  const [node] = await startCluster({ secured: true });
  const tab = await openTab(t, node);
  const { page } = tab;
  tab.expectedFailures = /status of 401/;
  await page.goto(`${node.url}/#/availability`);
  await page.locator('#token').fill(node.admin?.token ?? '');
  await page.keyboard.press('Enter');
  await tab.expectText('h1', /^Availability in/);

  for (const width of [1201, 1280, 1351, 1366, 1440, 1920]) {
    await page.setViewportSize({ width, height: 768 });
    const header = await page.locator('.masthead').boundingBox();
    assert.equal(header?.height, 65, `at ${width} px: got a header of ${header?.height} px, want 65`);
    assert.ok(await page.locator('.namespace a').evaluate((name) => name.scrollWidth <= name.clientWidth), `the namespace is cut at ${width} px`);
  }
});
