// The first screen, a service, a lease, Events and the search show the user's things.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { drain, evict, register, registerAndFail } from './clients.js';
import { openTab } from './fixture.js';
import { eventually, findFreeAddress, runCommand, startCommand, startDev } from './nodes.js';

/** @import { RollcallNode } from './nodes.js' */

/**
 * Registers a machine, two jobs, a device, and a person in a room, who is typing.
 * @param {RollcallNode} node
 */
async function addOtherKinds(node) {
  await register(node, 'agent:db1', { service: 'rollcall-agent' });
  await node.request('POST', '/v1/leases/report/ping?ttl=25h&service=cron');
  await node.request('POST', '/v1/leases/dump/ping?ttl=25h&service=postgres');
  await register(node, 'valve-1', { owner: 'valve-1', service: 'valves' });
  const { epoch } = await register(node, 'tab-1', { owner: 'ann', service: 'lobby' });
  await register(node, 'tab-1:typing', { owner: 'ann', service: 'lobby', tags: ['flag:typing'], parent: { id: 'tab-1', epoch } });
}

test('the first screen counts each kind, and only real services', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await addOtherKinds(node);
  await tab.visit('#/', /^All is well$/);
  await tab.expectText('.kinds', /^1 machine 2 jobs 1 device 1 room 1 person$/);

  for (const service of ['web', 'api']) await register(node, `${service}-1`);
  await tab.expectText('.kinds [data-kind=service]', /^2 services$/);
  for (const service of ['postgres', 'redis', 'payments', 'queue']) await registerAndFail(node, `${service}-1`, 'panic');
  await tab.expectText('h1', /^Service \w+ is down; 3 more incidents$/);
  await tab.expectText('.kinds [data-kind=service]', /^6 services: 4 down$/);
  await tab.expectText('.service h2', /^payments postgres queue redis api web$/);
  await tab.expectText('[data-service=postgres] .row-id', /^postgres-1$/);
  await tab.expectAccessible();

  await tab.visit('#/service/postgres', /^postgres is down$/);
  await tab.expectText('.lead', /^It has 1 job\.$/);
  await tab.expectText('.incident', /0 of 1 instance healthy.* postgres-1 .*failed\b/);
  await tab.expectText('.instances', /^Instances all 1 dead 1 /);
  assert.equal(await tab.page.locator('.outage-strip').count(), 0);
  await tab.page.getByRole('link', { name: '90 days' }).click();
  await tab.expectText('.outage-strip, .availability', /^Last 90 days .* 90 days .* A column for each day/);
  assert.ok((await tab.page.locator('.outage-days li').count()) <= 2, 'the strip has days before the cluster began');
  await tab.expectAccessible();

  await tab.visit('#/namespaces', /^1 namespace$/);
  await tab.expectText('tbody', /^default 1 machine 6 services: 4 down 2 jobs/);
  const summaries = tab.requestedUrls.filter((url) => /v1\/(overview|availability|namespaces)\?/.test(url));
  assert.deepEqual(summaries.filter((url) => !url.includes('things=true')), []);
});

test('a new cluster opens calm: a short span, no dotted lines, and a legend of what is there', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  for (const service of 'abcdefgh') await register(node, `${service}-1`);
  await register(node, 'loner', { service: '' });
  const legend = () => tab.page.locator('.legend li:visible').allInnerTexts();

  for (const route of ['#/service/a', '#/']) {
    await tab.visit(route, /^(a is up|All is well)$/);
    await tab.expectText('[aria-label="Time shown"] [aria-current]', /^5 minutes$/);
    await eventually(async () => assert.deepEqual(await legend(), ['up']));
  }
  await tab.expectText('.kinds', /^8 services 1 instance without a service$/);

  for (const width of [1331, 1366]) {
    await tab.page.setViewportSize({ width, height: 768 });
    assert.ok(await tab.page.locator('.namespace a').evaluate((link) => link.scrollWidth <= link.clientWidth), `the namespace is cut at ${width} px`);
  }

  await drain(node, 'a-1');
  await tab.expectText('h1', /^No incident is open; 1 service is draining$/);
  await eventually(async () => assert.ok((await legend()).includes('draining')));
});

test('a link to a service or a lease leads to the thing that it stands for', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await addOtherKinds(node);
  const places = { lobby: '#/rooms/lobby', 'rollcall-agent': '#/machines', cron: '#/jobs?service=cron', valves: '#/devices' };
  for (const [name, address] of Object.entries(places)) {
    await tab.page.goto(`${node.url}/#/service/${name}`);
    await eventually(() => assert.equal(new URL(tab.page.url()).hash, address));
  }

  const things = { 'agent:db1': 'Machine db1 up', report: 'Job report ok', 'valve-1': 'Device valve-1 online', 'tab-1:typing': 'Person ann online' };
  for (const [id, words] of Object.entries(things)) {
    await tab.visit(`#/lease/${id}`, /^The lease .* is alive$/);
    await tab.expectText('.belongs', words);
  }

  await evict(node, 'valve-1');
  for (const body of ['open', 'close']) await node.request('POST', '/v1/owners/valve-1/messages', { body });
  await tab.visit('#/lease/valve-1', /^The lease valve-1 was evicted$/);
  await tab.expectText('.facts', '2 messages wait for valve-1');

  await register(node, 'lonely', { service: '' });
  await tab.visit('#/lease/lonely', /^lonely is up$/);
  await tab.expectText('.outage-strip', 'No outage');
});

test('Events and the search use the names of things, and leave out typing flags', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await addOtherKinds(node);
  await node.request('POST', '/v1/leases/tardy/ping?ttl=1s');
  await eventually(async () => assert.equal((await node.request('GET', '/v1/leases/tardy')).state, 'expired'));
  await tab.visit('#/events', /^Events$/);
  await tab.expectText('.event-rows', /tardy expired: no ping .* ann lobby registered/);
  await tab.expectText('[data-id="agent:db1"] .event-id', /^agent of db1$/);
  assert.equal(await tab.page.locator('[data-id="tab-1:typing"]').count(), 0);

  const locker = startCommand('lock', `--addr=${node.url}`, 'orders/1042', '--', 'cat');
  t.after(() => locker.kill('SIGKILL'));
  await eventually(async () => assert.equal((await node.request('GET', '/v1/things?kind=lock')).things.length, 1));
  await tab.page.reload();
  await tab.expectText('.event-rows', /contender for orders\/1042 registered/);
  await tab.visit('#/search?q=orders/', /match/);
  await tab.expectText('.things tbody', /^orders\/1042 lock held/);
  await tab.visit('#/search?q=tab-', /^1 match/);
  await tab.visit('#/search?q=db1', /^1 match/);
  await tab.expectText('.things tbody', /^db1 machine up/);

  const [{ id }] = (await node.request('GET', '/v1/alive?prefix=orders')).alive;
  await evict(node, id);
  await tab.visit('#/incidents', /^2 open/);
  const entry = tab.page.locator('.incident', { hasText: 'Lock orders/1042 is vacant' });
  await entry.getByRole('button', { name: 'Silence…' }).click();
  await tab.expectText('[name=scope] option:first-child', /^the lock orders\/1042$/);
  await tab.button('Silence').click();
  await entry.getByRole('link', { name: 'silenced' }).click();
  await tab.expectText('.declarations', 'orders/1042');
});

test('Incidents says who gets alerts, or that nobody does', async (t) => {
  const nodes = await Promise.all([startDev(), startDev('--notify', `webhook=http://${await findFreeAddress()}`)]);
  const tab = await openTab(t, ...nodes);
  await tab.visit('#/incidents', /^No open incidents$/);
  await tab.expectText('.receivers', /alerts to nobody\. .*--notify/);
  await tab.expectAccessible();

  tab.otherOrigins = [nodes[1].url];
  await tab.page.goto(`${nodes[1].url}/#/incidents`);
  await tab.expectText('.receivers', /^Alerts go to webhook\.$/);
});

test('Incidents does not say that nobody gets alerts while the receivers are unknown', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  await tab.visit('#/incidents', /^No open incidents$/);
  await tab.expectText('.receivers', 'to nobody');

  await tab.page.route('**/v1/overview/receivers?*', (route) => route.fulfill({ json: { receivers: [], unknown: true } }));
  await tab.setHidden(true);
  await tab.setHidden(false); // polls at once
  await tab.expectText('.receivers', /^$/);
});

test('the headline of an instance has its state, also without a lease and after its return', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 404/;
  await runCommand('expect', 'id', 'ghost', '--addr', node.url);
  await tab.visit('#/lease/ghost', /^ghost is missing$/);

  await register(node, 'ghost', { service: '' });
  await tab.expectText('h1', /^ghost is up$/);

  const ghost = { ns: 'default', kind: 'instance', name: 'ghost', state: 'recovering' };
  await tab.page.route('**/v1/overview/describe?*', (route) => route.fulfill({ json: ghost }));
  await tab.expectText('h1', /^ghost is recovering$/);
});
