// Network hints, idleness and frozen tabs. Node.js stands in for a browser with a visible tab.

import assert from 'node:assert/strict';
import { setMaxListeners } from 'node:events';
import { after, describe, test } from 'node:test';
import { becomes, client, views } from './fixture.js';
import { application } from './link.js';
import { startDev } from './nodes.js';

const node = await startDev();
const { ns } = await application(node);
setMaxListeners(0); // a browser has no limit
const page = new EventTarget();
globalThis.addEventListener = page.addEventListener.bind(page);
globalThis.document = new EventTarget();

describe('a browser', () => {
  after(() => node.kill());

  test('offline tests the socket, and does not stop the client from connecting', async (t) => {
    const me = await client(t, node.url, { ns, owner: 'ann', ttl: 600_000 });
    me.network.socket.dead = true;
    page.dispatchEvent(new Event('offline'));
    await becomes(() => me.states, ['reconnecting', 'connected']);
  });

  test('a person is away without input', async (t) => {
    const me = await client(t, node.url, { ns, owner: 'bob', idleAfter: 200 });
    const seen = [];
    me.watchStatus((status) => seen.push(status));
    await becomes(() => seen.at(-1), 'away');
    await becomes(() => (page.dispatchEvent(new Event('keydown')), seen.at(-1)), 'online');
  });

  test('a frozen tab does not replay the frames that waited for it', async (t) => {
    const [me, other] = await Promise.all(['cat', 'dan'].map((owner) => client(t, node.url, { ns, owner })));
    const seen = views(await me.join('lobby'));
    me.network.socket.pause();
    await (await other.join('lobby')).leave();
    const { now } = Date;
    t.mock.method(Date, 'now', () => now() + 60_000);
    me.network.socket.resume();
    await becomes(() => me.states, ['reconnecting', 'connected']);
    assert.deepEqual(seen, ['cat']);
  });
});
