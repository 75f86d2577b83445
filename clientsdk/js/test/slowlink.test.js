// Long frames, which a node sends in parts. tests/thinlink has the backlogs on a slow link.

import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import WebSocket from 'ws';
import { becomes, client, namespace, record } from './fixture.js';
import { startDev } from './nodes.js';
import { thinLink } from './thin.js';

const node = await startDev();

describe('a slow link', { concurrency: true }, () => {
  after(() => node.kill());

  test('long messages, snapshots and lists arrive whole and in order, in short frames', async (t) => {
    const ns = namespace();
    const ids = Array.from({ length: 200 }, (_, i) => `web-${1000 + i}`);
    const owners = Array.from({ length: 1000 }, (_, i) => `friend-${i}`);
    const bodies = ['first', '"é😀\\'.repeat(5000), 'last'];
    await node.request('POST', `/v1/registrations?ns=${ns}`, { leases: ids.map((id) => ({ id, service: 'web', ttl_ms: 600_000 })) });
    for (const body of bodies) await node.request('POST', `/v1/owners/ann/messages?ns=${ns}`, { body });

    let longest = 0;
    class Measuring extends WebSocket {
      emit(name, data, ...rest) {
        if (name === 'message') longest = Math.max(longest, data.length);
        return super.emit(name, data, ...rest);
      }
    }
    const ann = await client(t, (await thinLink(node.url, 400_000)).url, { ns, owner: 'ann', WebSocket: Measuring, timeout: 60_000 });
    const [got, snapshots, followed] = [record(ann, 'message', ({ body }) => body), [], []];
    ann.watch({ service: 'web' }, ({ leases }) => snapshots.push(leases.map(({ id }) => id)));
    ann.follow(owners, ({ owner }) => followed.push(owner));

    assert.deepEqual((await ann.list({ service: 'web' })).map(({ id }) => id), ids);
    await becomes(() => [got, snapshots, followed.toSorted()], [bodies, [ids], owners.toSorted()]);
    assert(longest < 40_000, `a frame of ${longest} bytes`); // the long message has 50,000
  });

  test("an application's WebSocket class that takes only one subprotocol works", async (t) => {
    class Wrapped extends WebSocket {
      constructor(url, protocol) {
        super(url, [protocol]);
      }
    }
    assert.equal((await client(t, node.url, { ns: namespace(), owner: 'ann', WebSocket: Wrapped })).state, 'connected');
  });
});
