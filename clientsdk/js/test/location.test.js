// Where a lease says that it runs: its address, and the name of its host.

import assert from 'node:assert/strict';
import os from 'node:os';
import { after, describe, test } from 'node:test';
import { backend, becomes, client, longTTL, namespace, Network } from './fixture.js';
import { startDev } from './nodes.js';

const node = await startDev(longTTL);
after(() => node.kill());

describe('an address', () => {
  const own = '127.0.0.1';
  const forms = [
    [{ address: 'host:8080' }, 'host', 8080],
    [{ address: 'host:8080', port: 8080 }, 'host', 8080],
    [{ address: '[::1]:8080' }, '::1', 8080],
    [{ address: ':8080' }, own, 8080],
    [{ address: '[::]:8080' }, own, 8080],
    [{ address: '0.0.0.0', port: 8080 }, own, 8080],
    [{ port: 8080 }, own, 8080],
    [{ address: 'host:8080', port: 81 }, 'host:8080', 81],
    ...['host', '::1', '0.0.0.0', 'host:99999', 'http://host:8080', 'unix:/run/a:1', 'git@host:22'].map((address) => [{ address }, address, 0]),
  ];
  const located = async (me, { id }) => (await me.list({ prefix: id })).flatMap(({ address = '', port = 0 }) => [address, port]);

  test('is split and completed by register, update and lead', async (t) => {
    const me = await client(t, node.url, { ns: namespace() });
    for (const [given, ...want] of forms) {
      const [registered, updated] = await Promise.all([me.register(given), me.register({})]);
      await updated.update(given);
      const led = await me.lead('job', (lock) => located(me, lock), given);
      assert.deepEqual([given, await located(me, registered), await located(me, updated), led], [given, want, want, want]);
    }
  });

  test('keeps its host when the port changes', async (t) => {
    const me = await client(t, node.url, { ns: namespace() });
    const lease = await me.register({ address: 'host:8080' });
    await lease.update({ port: 81 });
    assert.deepEqual(await located(me, lease), ['host', 81]);
  });

  /** Returns a network whose connections claim to have the local address that `own` holds. */
  function networkAt(own) {
    const network = new Network({ own });
    network.WebSocket = class extends network.WebSocket {
      on(name, listener) {
        return super.on(name, name === 'upgrade' ? () => listener({ socket: { bytesRead: 0, localAddress: network.own } }) : listener);
      }
    };
    return network;
  }

  for (const [local, want] of [['10.0.0.9', '10.0.0.9'], ['fd00::1', 'fd00::1'], ['127.0.0.1', '0.0.0.0'], ['127.0.1.1', '0.0.0.0'], ['::1', '0.0.0.0'], ['::ffff:127.0.0.1', '0.0.0.0'], [undefined, '0.0.0.0']]) {
    test(`is sent as ${want} from the local address ${local}`, async (t) => {
      const me = await client(t, node.url, { ns: namespace(), network: networkAt(local) });
      const lease = await me.register({ port: 80 });
      await lease.update({ port: 81 });
      await me.lead('job', () => {}, { port: 82 });
      await me.register({ address: '127.0.0.1:83' });
      await me.register({});

      const sent = me.network.sent.filter(({ op }) => op === 'register' || op === 'update').map(({ address }) => address);
      assert.deepEqual(sent, [want, want, want, '127.0.0.1', undefined]);
    });
  }

  test('is found again for the next epoch', async (t) => {
    const ns = namespace();
    const me = await client(t, node.url, { ns, network: networkAt('127.0.0.1') });
    const lease = await me.register({ port: 80 });

    me.network.own = '10.0.0.9';
    me.network.socket.cut();
    await becomes(() => me.states, ['reconnecting', 'connected']);
    await node.request('DELETE', `/v1/leases/${lease.id}?ns=${ns}&epoch=${lease.epoch}`);
    await becomes(() => located(me, lease), ['10.0.0.9', 80]);
  });

  test("is completed with Node's own WebSocket, too", { skip: !globalThis.WebSocket }, async (t) => {
    const me = await client(t, node.url, { ns: namespace(), WebSocket: undefined });
    assert.equal(me.socket.connection.localAddress, own);
    assert.deepEqual(await located(me, await me.register({ port: 8080 })), [own, 8080]);
  });
});

describe('the name of the host', () => {
  const host = { rollcall_host: os.hostname() };
  const pairs = (count) => Object.fromEntries(Array.from({ length: count }, (_, i) => [`key${i}`, 'value']));
  const metaOf = async (me, { id }) => (await me.list()).find((lease) => lease.id === id)?.meta;

  for (const [name, registration, want] of [
    ['is added', {}, host],
    ['takes the last free pair', { meta: pairs(31) }, { ...pairs(31), ...host }],
    ['is left out of a full meta', { meta: pairs(32) }, pairs(32)],
    ['does not replace a given one', { meta: { rollcall_host: '' } }, { rollcall_host: '' }],
    ['is left out for an owner', { owner: 'ann' }, {}],
  ]) {
    test(name, async (t) => {
      const me = await client(t, node.url, { ns: namespace() });
      Object.freeze(registration.meta);
      assert.deepEqual(await metaOf(me, await me.register(registration)), want);
    });
  }

  test('is left out if it is invalid, and does not hide an invalid meta', async (t) => {
    const me = await client(t, node.url, { ns: namespace() });
    await assert.rejects(me.register({ meta: 'text' }), { code: 'invalid_request' });

    t.mock.method(os, 'hostname', () => 'x'.repeat(513));
    assert.deepEqual(await metaOf(me, await me.register({})), {});
  });

  test('is left out for devices, rooms, locks and their children', async (t) => {
    const me = await client(t, node.url, { ns: namespace(), owner: 'ann' });
    await me.join('lobby');
    await me.lead('job', async (parent) => {
      await me.register({ parent });
      assert.deepEqual((await me.list()).map(({ meta }) => meta), [{}, {}, {}, {}]);
    });
  });

  test('is not sent with a ticket', async (t) => {
    const { ticket } = await backend(node);
    const me = await client(t, node.url, { getTicket: () => ticket('ann') });
    await me.register({}).catch(() => {});
    assert.doesNotMatch(JSON.stringify(me.network.sent), /rollcall_host/);
  });

  for (const [patch, want] of [[{ a: '1' }, { a: '1', ...host }], [{ rollcall_host: null }, {}]]) {
    test(`follows the update ${JSON.stringify(patch)} into the next epoch`, async (t) => {
      const ns = namespace();
      const me = await client(t, node.url, { ns });
      const lease = await me.register({});
      const { epoch } = lease;
      await lease.update({ meta: patch });
      assert.deepEqual(await metaOf(me, lease), want);

      await node.request('DELETE', `/v1/leases/${lease.id}?ns=${ns}&epoch=${epoch}`);
      await becomes(() => lease.epoch > epoch, true);
      assert.deepEqual(await metaOf(me, lease), want);
    });
  }
});
