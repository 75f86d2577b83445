import assert from 'node:assert/strict';
import { test } from 'node:test';
import { register } from './clients.js';
import { openTab } from './fixture.js';
import { eventually, startCluster, startDev } from './nodes.js';

test('kept drains are shown with and without a lease, and can be ended', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 404.*\/leases\/ghost/;
  await register(node, 'web-1');
  await register(node, 'agent:db1', { service: 'rollcall-agent' });
  const { epoch } = await register(node, 'web-2');
  for (const id of ['web-1', 'web-2', 'agent:db1', 'ghost']) await node.request('PUT', `/v1/drains/${id}`, { author: 'ann', reason: '<b>new disks</b>' });
  await node.request('DELETE', `/v1/leases/web-2?epoch=${epoch}`);
  const endFirstDrain = async () => {
    await tab.button('End drain…').first().click();
    await tab.button('End drain').click();
    await tab.page.locator('dialog').waitFor({ state: 'detached' });
  };

  await tab.visit('#/', /^No incident is open; 1 machine and 1 service are draining$/);
  await tab.page.getByRole('link', { name: '4 kept drains' }).click();
  await tab.expectText('.declarations', /^Machine db1 is kept out of traffic.* by “ann”: “<b>new disks<\/b>” End drain… ghost /);
  await tab.expectAccessible();
  await endFirstDrain();
  await tab.expectText('h1', /^3 kept drains$/);

  await tab.visit('#/service/web', /^web is draining$/);
  await tab.expectText('.drains b', /^web-1 web-2$/);
  await tab.visit('#/lease/ghost', /^Nobody is called ghost$/);
  await endFirstDrain();

  await tab.visit('#/lease/web-1', /^web-1 is draining$/);
  await tab.expectText('.drains', 'new disks');
  await tab.button('Put back in service…').click();
  await tab.expectText('dialog', 'This ends its kept drain, set by “ann”');
  await tab.button('Put back').click();
  await tab.expectText('h1', /^web-1 is up$/);
  assert.deepEqual((await node.request('GET', '/v1/drains')).drains.map((/** @type {{id: string}} */ { id }) => id), ['web-2']);
});

test('a token that may not end a kept drain is told so', async (t) => {
  const [node] = await startCluster({ secured: true });
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 401/;
  await register(node, 'web-1');
  await eventually(() => node.request('PUT', '/v1/drains/web-1', {}));
  await tab.visit('#/lease/web-1', /asks for a token/);
  await tab.page.getByLabel('Token', { exact: true }).fill((await node.request('POST', '/v1/tokens', { role: 'service', ids: ['web-1'], services: ['*'] })).token);
  await tab.page.keyboard.press('Enter');

  await tab.expectText('.drains', 'web-1 is kept out of traffic');
  assert.equal(await tab.button('End drain…').count(), 0);
  await tab.button('Put back in service…').click();
  await tab.expectText('dialog', /Only an operator of all ids may end its kept drain.* Close$/);
});
