// What a program may do with the objects that it gets and passes: copy them, and abort a signal after its call.

import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { connectFromEnv } from '@rollcall/client/node';
import { becomes, client, longTTL, namespace, record } from './fixture.js';
import { startDev } from './nodes.js';

const node = await startDev(longTTL);
after(() => node.kill());

const asJSON = (value) => JSON.parse(JSON.stringify(value));
const firstOf = (subscribe) => new Promise((resolve) => subscribe(resolve));

function assertCopies(object, want) {
  assert.deepEqual({ ...object }, want);
  assert.deepEqual(structuredClone(object), want);
  assert.deepEqual(asJSON(object), asJSON(want));
}

describe('a copy has the documented fields, and no others', () => {
  const ann = { owner: 'ann', meta: { name: 'Ann' }, flags: [], status: 'online' };

  test('of a client, a room and a person', async (t) => {
    const me = await connectFromEnv({ addr: node.url, ns: namespace(), owner: 'ann', id: 'tab' });
    t.after(() => me.close());
    const room = await me.join('lobby', ann.meta);

    assertCopies(me, { owner: 'ann', id: 'tab', state: 'connected' });
    assertCopies(room, { name: 'lobby', people: [ann], count: 1 });
    assertCopies(room.people[0], ann);

    await me.setStatus('busy');
    await becomes(() => ({ ...room }).people, [{ ...ann, status: 'busy' }]);
  });

  test('of a lease and a view', async (t) => {
    const me = await client(t, node.url, { ns: namespace() });
    const lease = await me.register({ id: 'web-1', service: 'web', address: 'host:80' });
    const view = await me.view('web').ready();

    assertCopies(lease, { id: 'web-1', epoch: view.leases[0].epoch, state: 'connected' });
    assertCopies(view, { leases: asJSON(view.leases), addresses: ['host:80'], loaded: true, stale: false });
  });

  test('of a presence, a count and a message', async (t) => {
    const me = await client(t, node.url, { ns: namespace(), owner: 'ann' });
    assertCopies(await firstOf((f) => me.follow(['ann'], f, { status: true })), { owner: 'ann', online: true, lastSeen: undefined, status: 'online' });
    assertCopies(await me.count(''), { people: 1, leases: 1 });

    const [message] = await Promise.all([firstOf((f) => me.on('message', f)), me.send({ owner: 'ann' }, 7)]);
    assertCopies(message, { id: message.id, from: 'ann', body: 7, sentAt: message.sentAt });
  });

  test('of a lock, whose signal only a spread can keep', async (t) => {
    const me = await client(t, node.url, { ns: namespace() });
    await me.lead('job', (lock) => {
      const { signal, ...data } = lock;
      assert.equal(signal, lock.signal);
      assertCopies(data, { name: 'job', id: lock.id, epoch: lock.epoch, held: true });
    });
  });
});

test('a signal or a timeout bounds only the wait, and the renewals continue', async (t) => {
  const cancel = new AbortController();
  const { signal } = cancel;
  const timeout = 3000;
  const me = await client(t, node.url, { ns: namespace(), owner: 'ann', ttl: 6000, signal, timeout });
  const room = await me.join('lobby', {}, { signal });
  const view = await me.view('web').ready({ signal });
  const leases = [await me.register({ ttl: 6000 }), me.start({ service: 'web', ttl: 6000 })];
  const ends = [room, ...leases].map((emitter) => record(emitter, 'closed'));

  cancel.abort();
  await sleep(timeout);

  me.network.sent.length = 0;
  await becomes(() => [me, ...leases].filter(({ id }) => !me.network.frames('heartbeat').some((frame) => frame.id === id)), []);
  assert.deepEqual([ends.flat(), room.count, view.leases.length], [[], 1, 1]);
});
