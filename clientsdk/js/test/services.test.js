import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { hostname } from 'node:os';
import { after, describe, test } from 'node:test';
import { promisify } from 'node:util';
import { connect } from '@rollcall/client';
import WebSocket from 'ws';
import { becomes, client, longTTL, namespace, record } from './fixture.js';
import { startCluster, startDev } from './nodes.js';

const node = await startDev(longTTL);

describe('services', { concurrency: true }, () => {
  after(() => node.kill());

  test('a service is registered, watched, drained, and leaves on close', async (t) => {
    const ns = namespace();
    const [me, other] = await Promise.all([client(t, node.url, { ns }), client(t, node.url, { ns })]);
    const events = [];
    other.watch({ service: 'web' }, (event) => events.push(event.type));
    await becomes(() => events, ['snapshot']);
    const lease = await me.register({ id: 'web-1', service: 'web', port: 80, meta: { a: '1' }, ttl: 600_000 });
    await lease.update({ state: 'draining', meta: { b: '2' } });
    const [{ epoch, port, state, meta }] = await other.list({ service: 'web' });
    assert.deepEqual([epoch, port, state, meta], [lease.epoch, 80, 'draining', { a: '1', b: '2', rollcall_host: hostname() }]);

    const bodies = record(lease, 'message', (message) => message.body);
    await node.request('POST', `/v1/mailboxes/web-1/messages?ns=${ns}`, { body_b64: 'AP8=' });
    await becomes(() => bodies, [new Uint8Array([0, 255])]);
    await me.close();
    await becomes(() => events, ['snapshot', 'registered', 'draining', 'left']);
    assert.deepEqual([me.owner, me.errors, lease.state], [undefined, [], 'disconnected']);
    await assert.rejects(me.list(), { code: 'closed' });
  });

  test('a lease leaves as failed, whatever the reason', async (t) => {
    const ns = namespace();
    const me = await client(t, node.url, { ns });
    const ends = [];
    let watching = false;
    me.watch({}, ({ certificate }) => {
      watching = true;
      if (certificate) ends.push([certificate.cause, certificate.failed, certificate.reason]);
    });
    await becomes(() => watching, true);
    for (const options of [{ failed: true, reason: 'out of\nmemory\ud83d' }, { failed: true, reason: 'x'.repeat(2 << 20) }, undefined]) {
      await (await me.register({ id: 'web-1' })).leave(options);
    }
    await becomes(() => ends, [['left', true, 'out of memory'], ['left', true, 'x'.repeat(256)], ['left', undefined, undefined]]);
    assert.deepEqual(me.errors, []);
  });

  test('a lease that was taken over stays ended', async (t) => {
    const ns = namespace();
    const me = await client(t, node.url, { ns });
    const lease = await me.register({ id: 'web-1' });
    await node.request('PUT', `/v1/leases/web-1?ns=${ns}`, {});
    await becomes(() => [lease.state, me.errors.map((error) => error.code)], ['disconnected', ['superseded']]);
  });

  test('lists and snapshots have all of their pages', async (t) => {
    const ns = namespace();
    for (const batch of ['a', 'b']) {
      const leases = Array.from({ length: 600 }, (_, i) => ({ id: batch + i, service: 'web', ttl_ms: 600_000 }));
      await node.request('POST', `/v1/registrations?ns=${ns}`, { leases });
    }
    const me = await client(t, node.url, { ns });
    assert.equal((await me.list({ service: 'web' })).length, 1200);
    const sizes = [];
    me.watch({ service: 'web' }, (event) => sizes.push(event.leases.length));
    await becomes(() => sizes, [1200]);
  });

  test('a secured node takes a token, and explains a refusal', async (t) => {
    const [secured] = await startCluster({ secured: true });
    t.after(() => secured.kill());
    class Trusting extends WebSocket {
      constructor(url, protocol) {
        super(url, protocol, { ca: secured.admin.ca });
      }
    }
    const me = await client(t, secured.url, { WebSocket: Trusting, token: secured.admin.token });
    await me.register({ service: 'web' });
    await me.close();
    for (const token of [undefined, 'rc_unknown']) {
      await assert.rejects(connect(secured.url, { WebSocket: Trusting, token }), { code: 'unauthenticated' });
    }
  });

  test('a process exits after close, and after a failed connect', async () => {
    const program = `
      import { connect } from '@rollcall/client';
      import WebSocket from 'ws';
      const options = { WebSocket, owner: 'ann', ns: '${namespace()}', ttl: 600_000 };
      await connect('${node.url}/elsewhere', { ...options, timeout: 200 }).catch((error) => console.log(error.code));
      await connect('${node.url}', { WebSocket, getTicket: () => new Promise(() => {}), timeout: 10 }).catch(() => {});
      const me = await connect('${node.url}', { ...options, timeout: 600_000 });
      await me.register({ ttl: 600_000 });
      (await me.join('lobby')).flag('typing', 600_000);
      me.list().catch(() => {});
      await me.close();
      setImmediate(() => console.log(process.getActiveResourcesInfo().includes('Timeout')));`;
    const { stdout, stderr } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program]);
    assert.deepEqual([stdout, stderr], ['timeout\nfalse\n', '']);
  });

  test('connect explains wrong arguments', async () => {
    await assert.rejects(connect('localhost:7700', { WebSocket }), /not the URL of a node/);
    await assert.rejects(connect([], { WebSocket }), /needs the URL/);
    await assert.rejects(connect(node.url, { WebSocket, ttl: 30 }), /ttl is in ms/);
    await assert.rejects(connect(node.url, { WebSocket, owner: 'ann', grace: 1e6 }), { code: 'invalid_request' });
    if (!globalThis.WebSocket) await assert.rejects(connect(node.url), { code: 'no_websocket', message: /import WebSocket from 'ws'/ });
  });
});
