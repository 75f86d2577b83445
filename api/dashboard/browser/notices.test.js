// A thing with a notice shows it calmly, and nothing on the page says that all is well with it.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startAgent } from './agents.js';
import { numberIds, register } from './clients.js';
import { openTab } from './fixture.js';
import { eventually, startBackdatedNode, startDev } from './nodes.js';

/** @import { Step } from './nodes.js' */

const HOUR_MS = 3_600_000;

/** @param {string} output */
const warningCheck = (output) => ({ args: ['sh', '-c', `echo '${output}'; exit 1`], interval: '1s', status: 'passing' });

/**
 * Starts the machine nas. Its disk warns, and so does its service web.
 * @param {import('node:test').TestContext} t
 * @param {import('./nodes.js').RollcallNode} node
 */
async function startWarningMachine(t, node) {
  const definitions = {
    services: [{ name: 'web', port: 80, check: warningCheck('<b data-written>slow</b>') }],
    checks: [{ name: 'disk', ...warningCheck('91 percent used') }],
  };
  const agent = await startAgent(node, 'nas', definitions, '--enable-local-script-checks');
  t.after(() => agent.process.kill('SIGKILL'));
}

/** @param {import('./tab.js').Tab} tab */
async function expectCalm(tab) {
  assert.deepEqual(await tab.page.locator('main :is(.end, .warning, [data-written])').allInnerTexts(), []);
  assert.doesNotMatch(await tab.page.locator('main').innerText(), /All is well|recovered/);
}

test('a check that warns is named in the row and on the page of its thing', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await startWarningMachine(t, node);

  await tab.visit('#/', /^No incident is open; .*a check of nas warns/);
  await tab.expectText('tr[data-name=nas]', /^nas up .* its check disk warns: 91 percent used$/);
  await tab.expectText('.service .thing-notice', /^The check of web@nas warns: <b data-written>slow<\/b>\.$/);
  assert.equal(await tab.page.locator('.thing-notice').count(), 1, 'a thing with a row is named twice');
  await tab.expectTitle('Services · rollcall');
  await expectCalm(tab);
  await tab.expectAccessible();

  /** @type {[route: string, headline: RegExp, selector: string, words: string][]} */
  const pages = [
    ['#/machines', /^1 machine$/, 'tr[data-name=nas]', 'its check disk warns: 91 percent used'],
    ['#/machines/nas', /^nas is up$/, '.lead', 'its check disk warns: 91 percent used'],
    ['#/service/web', /^web is up$/, '.lead', 'the check of web@nas warns'],
    ['#/lease/web%40nas', /^web@nas is up$/, '.lease-head', 'Its check warns: <b data-written>slow'],
  ];
  for (const [route, headline, selector, words] of pages) {
    await tab.visit(route, headline);
    await tab.expectText(selector, words);
    await expectCalm(tab);
  }

  await tab.visit('#/machines/nas', /^nas is up$/);
  const sign = await tab.page.locator('.runs .held .ring-critical').first().evaluate((ring) => {
    const { stroke, color } = getComputedStyle(ring);
    return { stroke, color };
  });
  assert.equal(sign.stroke, sign.color, 'the sign of a warning has another colour than its word');
});

test('a large setup does not fold away a thing with a notice, even if it has no row on the page', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await Promise.all(numberIds('app', 13).map((service) => register(node, service, { service })));
  await startWarningMachine(t, node);

  await tab.visit('#/', /^No incident is open; /);
  await tab.expectText('.service', /^web 1 up The check of web@nas warns/);
  await tab.expectText('main > .thing-notice', /^Machine nas: its check disk warns: 91 percent used$/);
  assert.equal(await tab.page.locator('.healthy [data-service=web]').count(), 0);

  await Promise.all(numberIds('shop', 150).map((service) => register(node, service, { service })));
  await tab.expectText('main > .thing-notice', 'Service web: the check of web@nas warns');
  await expectCalm(tab);
  await tab.page.locator('.thing-notice').getByRole('link', { name: 'web' }).click();
  await tab.expectText('h1', /^web is up$/);
});

test('a service with a notice has not recovered', async (t) => {
  /** @type {(hoursAgo: number, action: Step['action'], service: string) => Step} */
  const step = (hoursAgo, action, service) =>
    ({ at: Date.now() - hoursAgo * HOUR_MS, action, ns: 'default', id: `${service}-1`, spec: { service }, ttl: 24 * HOUR_MS });
  const others = numberIds('app', 13).map((service) => step(4, 'register', service));
  const node = await startBackdatedNode([...others, step(3, 'register', 'web'), step(2, 'fail', 'web'), step(1, 'register', 'web')]);
  const tab = await openTab(t, node);
  await tab.visit('#/', /^All is well$/);
  await tab.expectText('main', /web has recovered\..* 1 recovered .* recovered at/);

  await startWarningMachine(t, node);
  await tab.expectText('.service', /^web 2 up, after 1 death; unavailable for .* The check of web@nas warns/);
  await expectCalm(tab);
});

test('many notices keep the short rows of a large setup, and a device gets a line', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  /** @type {(id: string, fields: object) => Promise<unknown>} */
  const registerFailing = async (id, fields) => {
    const { epoch } = await register(node, id, fields);
    return node.request('PATCH', `/v1/leases/${id}`, { epoch, check: { status: 'critical', output: 'no water' } });
  };

  await Promise.all(numberIds('app', 30).map((service) => register(node, service, { service, port: 80 })));
  await registerFailing('valve', { owner: 'valve' });
  await tab.visit('#/', /^No incident is open; a check of valve fails$/);
  await tab.expectText('main > .thing-notice', /^Device valve: its check fails: no water$/);

  const services = numberIds('app', 30).map((name) => ({ name, port: 80, check: { ttl: '1h', status: 'warning' } }));
  const agent = await startAgent(node, 'nas', { services });
  t.after(() => agent.process.kill('SIGKILL'));
  await eventually(async () => {
    assert.equal(await tab.page.locator('section.service').count(), 10);
    assert.equal(await tab.page.locator('.healthy [data-service]').count(), 20);
  });
});
