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

test('a check that passes again reads as a past failure while its incident is flapping', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { broken } = await watchShop(t, node, ['east']);

  /** @param {string} want */
  const awaitState = (want) => eventually(async () => assert.equal((await node.request('GET', '/v1/leases/shop@east')).state, want));
  const isFlapping = async () => (await node.request('GET', '/v1/incidents')).incidents[0]?.flapping;
  await awaitState('alive');
  for (let round = 0; round < 10 && !(await isFlapping()); round++) {
    broken.add('/east');
    await awaitState('draining');
    broken.clear();
    await awaitState('alive');
  }

  await tab.visit('#/', /flapping/);
  await tab.expectText('.failures', /^shop@east was unhealthy from .* Its check passes again\.$/);

  broken.add('/east');
  await tab.expectText('.failures', /^shop@east has been unhealthy since (?!.*passes again)/);
});

test('the line of a watched service is red in its listed outages, and dotted while nobody watched', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  const { page } = tab;
  await watchShop(t, node, ['east']);
  await tab.visit('#/', /./);
  await tab.expectText('[data-service=shop] header p', /^watched by 1 agent$/);

  // An hour that begins with an outage. Each interval of the series is a minute.
  const since = Date.now() - 60 * 60_000;
  /** @param {number} minute */
  const at = (minute) => new Date(since + minute * 60_000).toISOString();
  const series = Array.from({ length: 60 }, (_, minute) => (minute < 10 ? -1 : Number(minute > 14 && (minute < 30 || minute > 40))));
  const outages = [[30.5, 35], [10.5, 14.5]].map(([from, to]) => ({ from: at(from), to: at(to), down_ms: (to - from) * 60_000 }));
  await page.route('**/v1/availability?*', async (route) => {
    const { health } = await (await route.fetch()).json();
    const window = { since: at(0), until: at(60) };
    await route.fulfill({ json: { window, outages, outage_count: 2, health: { ...health, status: 'recovered', series } } });
  });
  await page.route('**/v1/overview/describe?*', async (route) => {
    const thing = await (await route.fetch()).json();
    thing.history.unknown = [{ from: at(35), to: at(40.5) }];
    await route.fulfill({ json: thing });
  });
  await tab.visit('#/service/shop?span=1h', /^shop is up$/);

  /** @param {string} selector */
  const minutesOf = (selector) => page.locator(`.strip ${selector}`).evaluateAll((shapes) => shapes.map((shape) => {
    const { x, width } = /** @type {SVGGraphicsElement} */ (shape).getBBox();
    const lineWidth = Number(shape.closest('.strip')?.getAttribute('width')) - 16; // without the ring
    return [x, x + width].map((edge) => Math.round((120 * edge) / lineWidth) / 2);
  }));
  assert.deepEqual(await minutesOf('.strip-loss'), [[10.5, 14.5], [30.5, 35]]);
  assert.deepEqual(await minutesOf('.bar-absent'), [[35, 40.5]]);
  await page.unrouteAll({ behavior: 'ignoreErrors' });
});
