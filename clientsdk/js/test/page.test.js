// The client's use of a page's events. Node.js stands in for a browser with a hidden tab.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { becomes, client } from './fixture.js';
import { startDev } from './nodes.js';

test('a hidden page renews its device, leaves on pagehide, and comes back on pageshow', async (t) => {
  const node = await startDev();
  t.after(() => node.kill());
  const page = new EventTarget();
  globalThis.addEventListener = page.addEventListener.bind(page);
  globalThis.document = Object.assign(new EventTarget(), { hidden: true });
  globalThis.location = new URL(`${node.url}/index.html`);
  const members = async () => (await node.request('GET', '/v1/alive?service=lobby')).count;

  const ann = await client(t, '/', { owner: 'ann', ttl: 3000, grace: 0 });
  await ann.join('lobby');
  await becomes(() => ann.network.frames('heartbeat').length >= 2, true);
  page.dispatchEvent(new Event('pagehide'));
  await becomes(members, 0);
  assert.equal((await node.request('GET', `/v1/leases/${ann.id}`)).state, 'left');
  assert.deepEqual([ann.states, ann.network.sockets.length], [['disconnected'], 1]);
  page.dispatchEvent(new Event('pageshow'));
  await becomes(members, 1);
  assert.deepEqual(ann.states, ['disconnected', 'reconnecting', 'connected']);
});
