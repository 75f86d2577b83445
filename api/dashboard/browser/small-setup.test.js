// The overview of a small setup has one column, availabilities, machines and jobs. A large one has none of these.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { evict, numberIds, register } from './clients.js';
import { openTab } from './fixture.js';
import { eventually, startBackdatedNode, startCluster, startDev } from './nodes.js';

/** @import { RollcallNode } from './nodes.js' */
/** @import { Tab } from './tab.js' */

const MINUTE_MS = 60_000;

/** @type {(node: RollcallNode, name: string) => Promise<unknown>} */
const addMachine = (node, name) => register(node, `agent:${name}`, { service: 'rollcall-agent' });

/** @type {(node: RollcallNode, name: string, exit?: number) => Promise<unknown>} */
const runJob = (node, name, exit = 0) => node.request('POST', `/v1/leases/${name}/ping?ttl=25h&exit=${exit}`);

/** @type {(node: RollcallNode, ids: string[]) => Promise<unknown>} */
const registerAll = (node, ids) => Promise.all(ids.map((id) => register(node, id)));

/**
 * @param {RollcallNode} node
 * @param {string[]} ids
 */
async function leaveAll(node, ids) {
  for (const id of ids) {
    const { epoch } = await node.request('GET', `/v1/leases/${id}`);
    await node.request('DELETE', `/v1/leases/${id}?epoch=${epoch}`);
  }
}

/**
 * Waits until the page counts some instances, and then checks its columns.
 * @param {Tab} tab
 * @param {number} instances
 * @param {number} wanted
 */
async function expectColumns(tab, instances, wanted) {
  await tab.expectText('.totals', `Instances: ${instances} up`);
  assert.equal(await tab.page.locator('.axis > div').count(), wanted, `the columns of ${instances} instances`);
}

/**
 * Returns the requests of one refresh of the overview, without those that have their own intervals.
 * @param {Tab} tab
 */
async function requestsOfOneRefresh(tab) {
  const from = tab.requestedUrls.length;
  const urls = await eventually(() => {
    const later = tab.requestedUrls.slice(from).map((url) => new URL(url));
    const starts = later.flatMap(({ pathname }, index) => (pathname === '/v1/overview' ? [index] : []));
    assert.ok(starts.length >= 2, 'the overview has not refreshed twice');
    return later.slice(starts[0], starts[1]);
  });

  const names = urls.map(({ pathname }) => pathname.replace(/.*\//, ''));
  return names.filter((name) => !['silent', 'namespaces', 'silences', 'drains'].includes(name)).sort();
}

test('a small setup has the whole width, and a row for each machine and job', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await Promise.all([addMachine(node, 'nas'), addMachine(node, 'pi'), runJob(node, 'backup')]);
  await tab.visit('#/', /^All is well$/);
  await tab.expectText('table[aria-label=Machines] tbody', /^nas up .* pi up /);
  await tab.expectText('table[aria-label=Jobs] tbody', /^backup ok /);

  await registerAll(node, [...'abcdefgh'].map((service) => `${service}-1`));
  await expectColumns(tab, 8, 1);
  const line = await tab.row('h-1').locator('.row-line').boundingBox();
  assert.ok(line && line.width > 1000, `a line is ${line?.width} px wide, want most of the page`);

  await tab.row('a-1').focus();
  await tab.page.keyboard.press('ArrowDown');
  await tab.row('b-1').and(tab.page.locator(':focus')).waitFor();

  await Promise.all([evict(node, 'agent:pi'), runJob(node, 'backup', 3)]);
  await tab.expectText('table[aria-label=Machines] tbody', /^pi dead .* nas up /);
  await tab.expectText('table[aria-label=Jobs] tbody', /^backup failed .* 3$/);
  assert.equal(await tab.page.getByRole('table', { name: 'Jobs' }).getByRole('columnheader').count(), 4);
  await tab.expectAccessible();

  await tab.page.getByRole('table', { name: 'Machines' }).getByRole('link', { name: 'nas' }).click();
  await tab.expectText('h1', /^nas is up$/);
});

test('a small setup shows the availability of each service within the span', async (t) => {
  const start = Date.now() - 180 * MINUTE_MS;
  /** @type {(minute: number, action: 'register' | 'fail', service: string) => import('./nodes.js').Step} */
  const step = (minute, action, service) =>
    ({ at: start + minute * MINUTE_MS, action, ns: 'default', id: `${service}-1`, spec: { service }, ttl: 24 * 60 * MINUTE_MS });
  const node = await startBackdatedNode([step(0, 'register', 'blog'), step(0, 'register', 'shop'), step(30, 'fail', 'shop'), step(75, 'register', 'shop')]);
  const tab = await openTab(t, node);

  await tab.visit('#/?span=6h', /./);
  await tab.expectText('[data-service=shop] .available', /^75\.\d\d % available$/);
  await tab.expectText('[data-service=blog] .available', /^100 % available$/);

  await tab.page.getByRole('link', { name: '1 hour' }).click();
  await tab.expectText('[data-service=shop] .available', /^100 % available$/);
});

test('a service names what it has recovered from, even if that was before the span', async (t) => {
  const now = Date.now();
  /** @type {(minutesAgo: number, action: import('./nodes.js').Step['action'], service: string) => import('./nodes.js').Step} */
  const step = (minutesAgo, action, service) =>
    ({ at: now - minutesAgo * MINUTE_MS, action, ns: 'default', id: `${service}-1`, spec: { service }, ttl: 24 * 60 * MINUTE_MS });
  const node = await startBackdatedNode([
    step(180, 'register', 'shop'), step(180, 'register', 'blog'),
    step(90, 'fail', 'shop'), step(90, 'critical', 'blog'),
    step(30, 'register', 'shop'), step(30, 'register', 'blog'),
  ]);
  const tab = await openTab(t, node);

  await tab.visit('#/?span=1h', /./);
  await tab.expectText('[data-service=shop] header', /1 up, after the death of shop-1 at .*; unavailable for (29|30) min/);
  await tab.expectText('[data-service=blog] header', /1 up, after a failed check; unavailable for (29|30) min/);
});

test('the layout survives a deploy, and changes only once', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const ids = numberIds('web', 25);
  await registerAll(node, ids.slice(0, 12));
  await tab.visit('#/', /^All is well$/);
  await expectColumns(tab, 12, 1);

  await registerAll(node, ids.slice(12, 24));
  await expectColumns(tab, 24, 1);
  await tab.page.getByRole('link', { name: '1 hour' }).click();
  await tab.expectText('.spans [aria-current]', '1 hour');
  await expectColumns(tab, 24, 1);

  await registerAll(node, ids.slice(24));
  await expectColumns(tab, 25, 3);
  await leaveAll(node, ids.slice(2));
  await expectColumns(tab, 2, 3);

  // The lines of those that have left would push all else off the screen.
  await tab.page.reload();
  await expectColumns(tab, 2, 1);
  await tab.expectText('.row-id', /^web-1 web-2$/);
});

test('a small setup whose ended instances are too many to list keeps its width', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const ids = numberIds('web', 75);
  await registerAll(node, ids);
  await leaveAll(node, ids.slice(1));

  await tab.visit('#/', /^All is well$/);
  await expectColumns(tab, 1, 1);
  const strip = await tab.page.locator('[data-service=web] .strip').boundingBox();
  assert.ok(strip && strip.width > 1000, `the strip is ${strip?.width} px wide, want most of the page`);
});

test('many machines and jobs cost a small setup two requests, and those in trouble come first', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await register(node, 'web-1');
  await Promise.all(numberIds('host', 13).map((name) => addMachine(node, name)));
  await Promise.all(numberIds('job', 40).map((name) => runJob(node, name)));
  await runJob(node, 'zip', 1);

  await tab.visit('#/', /zip has failed/);
  await tab.expectText('.kind-rows[data-kind=job] tbody', /^zip failed /);
  await tab.expectText('.kind-rows .more-lines', /^All 13 machines All 41 jobs$/);
  assert.equal(await tab.page.locator('.kind-rows tbody tr').count(), 24);
  assert.deepEqual(await requestsOfOneRefresh(tab), ['incidents', 'instances', 'overview', 'things', 'things', 'things']);

  await tab.page.getByRole('link', { name: 'All 41 jobs' }).click();
  await tab.expectText('h1', /^1 of 41 jobs/);
});

test('a large setup gets no request and no row for its machines and jobs', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await Promise.all([addMachine(node, 'nas'), runJob(node, 'backup'), registerAll(node, numberIds('web', 13))]);

  await tab.visit('#/', /^All is well$/);
  await expectColumns(tab, 13, 3);
  assert.deepEqual(await requestsOfOneRefresh(tab), ['incidents', 'instances', 'overview', 'things']);

  await registerAll(node, [...'abcdef'].map((service) => `${service}-1`));
  await expectColumns(tab, 19, 3);
  assert.deepEqual(await requestsOfOneRefresh(tab), ['incidents', 'overview', 'things']);
  assert.equal(await tab.page.locator('.kind-rows, .available').count(), 0);
});

test('the rows of a small setup need no more rights than its headline', async (t) => {
  const [node] = await startCluster({ secured: true });
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 401/; // Any other refusal is a fault of the page.
  await Promise.all([addMachine(node, 'nas'), runJob(node, 'backup'), register(node, 'web-1')]);

  for (const grant of [{ role: 'reader', namespaces: ['default'] }, { role: 'service', ids: ['web-1'], services: ['web'] }]) {
    await tab.page.goto('about:blank');
    await tab.visit('#/', /asks for a token/);
    await tab.page.getByLabel('Token', { exact: true }).fill((await node.request('POST', '/v1/tokens', grant)).token);
    await tab.page.keyboard.press('Enter');
    await tab.expectText('.kind-rows tbody', /^nas up .* backup ok /);
  }
});
