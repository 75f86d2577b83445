// Services that agents only watch.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import http from 'node:http';
import { test } from 'node:test';
import { startAgent } from './agents.js';
import { register } from './clients.js';
import { openTab } from './fixture.js';
import { eventually, findFreeAddress, runCommand, startDev } from './nodes.js';

/**
 * Starts a site whose paths in `broken` respond with 502, and an agent for each machine that watches /MACHINE as the service shop.
 * @param {import('node:test').TestContext} t
 * @param {import('./nodes.js').RollcallNode} node
 * @param {string[]} machines
 */
async function watchShop(t, node, machines) {
  /** @type {Set<string | undefined>} */
  const broken = new Set();
  const site = http.createServer((request, response) => response.writeHead(broken.has(request.url) ? 502 : 200).end());
  const url = new URL(`http://${await findFreeAddress()}`);
  await once(site.listen(Number(url.port), url.hostname).unref(), 'listening');
  t.after(() => site.close());

  const agents = await Promise.all(machines.map((machine) => {
    const shop = { name: 'shop', watched: true, check: { http: `${url}${machine}`, interval: '1s' } };
    return startAgent(node, machine, { services: [shop] }, '--ttl=10s');
  }));

  const killAgents = () => agents.forEach(({ process }) => process.kill('SIGKILL'));
  t.after(killAgents);
  return { broken, killAgents };
}

test('a watched service has watchers instead of instances, and is unknown without them', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { page } = tab;
  const { broken, killAgents } = await watchShop(t, node, ['east', 'west']);

  await tab.visit('#/', /./);
  await tab.expectText('[data-service=shop] header p', /^watched by 2 agents$/);
  await tab.expectText('[data-service=shop] .row-id', /^shop@east shop@west$/);

  broken.add('/west');
  await tab.expectText('[data-service=shop] header p', /^degraded .* watched by 2 agents, of which 1 sees it fail$/);

  await tab.visit('#/service/shop', /^shop is degraded$/);
  assert.doesNotMatch(await tab.expectText('main', /Watchers .* shop@west.*502/), /Address|Commands for this service/);
  await tab.row('shop@west').click();
  await tab.expectText('.notice', /^shop@west sees shop fail: /);
  await tab.row('shop@east').click();
  await tab.expectText('.notice .lease-actions', /^Evict…$/);
  await tab.expectAccessible();

  await tab.visit('#/lease/shop@east', /^shop@east is up$/);
  await tab.expectText('.belongs', /^Service shop \/ watcher up on east$/);
  assert.doesNotMatch(await tab.expectText('main', 'With curl'), /Prometheus|DNS|Drain|:watched/);
  await page.locator('.belongs a').click();
  await tab.expectText('h1', /^shop is degraded$/);

  broken.clear();
  await tab.expectText('h1', /^shop is (up|recovering)$/);
  killAgents();
  await tab.expectText('h1', /^shop is unknown$/);
  assert.equal(await page.locator('h1 :is(.end, .held)').count(), 0);

  await page.getByRole('link', { name: 'By month' }).click();
  await tab.expectText('.report tbody', /^shop watched service 100 % 0 /);

  await tab.visit('#/', /./);
  await tab.expectText('[data-service=shop] header p', /^unknown .*watched by no agent$/);
  assert.doesNotMatch(await tab.expectText('.summary', /./), /stopped/);

  // The machine that died last names the service.
  const incident = await eventually(async () => {
    /** @type {import('../static/incident.js').Incidents} */
    const { incidents } = await node.request('GET', '/v1/incidents');
    return incidents.find(({ advice }) => advice) ?? assert.fail('got no incident with advice, want one');
  });
  await tab.visit(`#/incidents/${incident.id}`, /^Machine (east|west) is dead$/);
  await tab.expectText('main', /Nobody watches .*shop/);
});

test('a watched service and one that runs keep their pages apart under one name', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { broken } = await watchShop(t, node, ['east']);
  await tab.visit('#/service/shop', /^shop is up$/);
  await runCommand('expect', 'service', 'shop', '--grace=1s', '--addr', node.url);

  broken.add('/east');
  await tab.page.locator('.outages').getByRole('link', { name: /^Events/ }).click();
  await tab.expectText('.event-rows', /shop@east .* became unhealthy/);

  await register(node, 'shop-1');
  await tab.visit('#/incidents', /open/);
  await tab.page.getByRole('link', { name: 'Service shop is down' }).click();
  await tab.expectText('.lead', /^Watched service shop:/);
  await tab.page.locator('.lead').getByRole('link', { name: 'shop', exact: true }).click();
  await tab.expectText('h1', /^shop:watched is down$/);
  await tab.expectText('[aria-label=Watchers] .row-id', /^shop@east$/);

  await tab.visit('#/service/shop', /^shop is up$/);
  await tab.expectText('[aria-label=Instances] .row-id', /^shop-1$/);
});
