import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import http from 'node:http';
import { test } from 'node:test';
import { drain, register } from './clients.js';
import { openTab } from './fixture.js';
import { findFreeAddress, RollcallNode, startDev } from './nodes.js';

const EXPOSED = new RegExp(readFileSync(new URL('../testdata/exposed.regexp', import.meta.url), 'utf8').trim());

/**
 * Opens a tab behind a proxy that has the rules of the manual: only the dashboard's paths, and a DELETE only with an epoch.
 * @param {import('node:test').TestContext} t
 * @param {RollcallNode} node
 */
async function openBehindProxy(t, node) {
  /** @type {string[]} */
  const blocked = [];
  const proxy = http.createServer((request, response) => {
    const { method, headers } = request;
    const url = new URL(request.url ?? '', node.url);
    const status = EXPOSED.test(url.pathname) ? method === 'DELETE' && !url.searchParams.has('epoch') && 403 : 404;
    if (status) {
      blocked.push(`${method} ${url.pathname}`);
      response.writeHead(status).end('<h1>No</h1>');
      return;
    }
    const forwarded = http.request(url, { method, headers }, (reply) => reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers)));
    request.pipe(forwarded.on('error', () => response.destroy()));
  });

  const front = new RollcallNode('proxy', await findFreeAddress(), []);
  await once(proxy.listen(Number(new URL(front.url).port), '127.0.0.1').unref(), 'listening');
  const tab = await openTab(t, front, node);
  t.after(() => proxy.close());
  return { tab, blocked };
}

test('behind a proxy the page works, and leaves out what is for operators', async (t) => {
  const node = await startDev();
  const { tab, blocked } = await openBehindProxy(t, node);
  tab.expectedFailures = /status of 40[34].*(drains|evict=true|silences)/;
  await register(node, 'web-1');
  await register(node, 'web-2');
  await drain(node, 'web-2');

  await tab.visit('#/incidents?show=drains', /^Drains$/);
  await tab.expectText('.lead', 'A proxy hides them.');
  await tab.visit('#/', /^All is well$/);
  await tab.visit('#/service/web', /^web is up$/);
  await tab.visit('#/lease/web-2', /^web-2 is draining$/);
  await tab.button('Put back in service…').click();
  await tab.button('Put back').click();
  await tab.expectText('h1', /^web-2 is up$/);

  await tab.button('Evict…').click();
  await tab.button('Evict').click();
  await tab.expectText('dialog', /Nothing was changed\. A proxy refuses the request\..* Close$/);
  await tab.button('Close').click();
  await tab.expectText('.lease-actions', /^Drain…$/);

  await node.request('POST', '/v1/silences', { match: 'service', name: 'web', for_ms: 3_600_000 });
  await tab.visit('#/incidents?show=silences', /^1 silence$/);
  await tab.expectText('.spans', /^Open Ended Silences Expectations$/);
  await tab.expectText('.receivers', 'to nobody');
  await tab.button('End…').click();
  await tab.button('End silence').click();
  await tab.button('Close').click();
  await tab.button('End…').waitFor({ state: 'detached' });

  assert.equal(await tab.page.locator('.band').count(), 0);
  assert.deepEqual(blocked, ['GET /v1/drains', 'DELETE /v1/leases/web-2', 'DELETE /v1/silences']);
});

test('the page works if a proxy refuses the aliases with JSON of its own', async (t) => {
  const node = await startDev();
  const tab = await openTab(t, node);
  tab.expectedFailures = /status of 403.*v1\/overview\//;
  await register(node, 'web-1');
  await tab.page.route('**/v1/overview/*', (route) => route.fulfill({ status: 403, json: { detail: { error: 'blocked' } } }));

  await tab.visit('#/', /^All is well$/);
  await tab.visit('#/service/web', /^web is up$/);
});
