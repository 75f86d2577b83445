import assert from 'node:assert/strict';
import { after, describe, test } from 'node:test';
import { becomes, client, Network, record } from './fixture.js';
import { application, Link } from './link.js';
import { startDev } from './nodes.js';

const node = await startDev();

/** Returns an application, with functions that connect Ann and list the rooms of her leases. */
async function world(t, claims) {
  const app = await application(node);
  return {
    ...app,
    arrive: (options, urls = node.url) => client(t, urls, { getTicket: () => app.ticket('ann', claims), ttl: 120_000, ...options }),
    leases: async () => (await node.request('GET', `/v1/alive?ns=${app.ns}`)).alive.map(({ service }) => service || 'device').sort(),
  };
}

/** Returns a network whose first socket receives nothing after the handshake, until it is resumed. */
function deaf() {
  const network = new Network();
  network.WebSocket = class extends network.WebSocket {
    constructor(...args) {
      super(...args);
      if (network.sockets.length === 1) this.on('open', () => this.pause());
    }
  };
  return network;
}

const ops = (network) => network.sent.map(({ op }) => op).join(' ');

describe('connect with rooms', { concurrency: true }, () => {
  after(() => node.kill());

  test('takes one round trip, and so does a further room', async (t) => {
    const { arrive, leases } = await world(t);
    const network = deaf();
    const arriving = arrive({ network, grace: 3000, rooms: [{ name: 'a', meta: { name: 'Ann' } }, { name: 'b', people: false }] });
    await becomes(leases, ['a', 'b', 'device']);
    assert.equal(ops(network), 'auth join watch');
    network.socket.resume();
    const ann = await arriving;
    const [a, b] = await Promise.all([ann.join('a', { name: 'Ann' }), ann.join('b', {}, { people: false })]);
    assert.deepEqual([a.people, b.count, ops(network)], [[{ owner: 'ann', meta: { name: 'Ann' }, flags: [], status: 'online' }], 1, 'auth join watch missed watch']);

    network.sent = [];
    network.socket.pause();
    const joining = ann.join('c');
    await becomes(() => network.sent.length, 2);
    network.socket.resume();
    await joining;
    assert.equal(network.sent.length, 2);
    await a.leave();
    assert.deepEqual(await leases(), ['b', 'c', 'device']);
  });

  for (const [code, bad] of [['forbidden', { name: 'secret' }], ['invalid_request', { name: 'b', meta: { k: '\ud800' } }]]) {
    test(`a room that gets ${code} fails alone`, async (t) => {
      const { arrive, leases } = await world(t, { join: ['a', 'b'] });
      const ann = await arrive({ network: new Link(() => 20 * Math.random()), rooms: [bad, 'a'] });
      await assert.rejects(ann.join(bad.name, bad.meta), { code });
      assert.deepEqual([(await ann.join('a')).count, await leases(), ann.errors], [1, ['a', 'device'], []]);
    });
  }

  test('a lost response leaves neither a second lease nor a room that was given up', async (t) => {
    const { arrive, leases } = await world(t);
    const [network, b] = [deaf(), new AbortController()];
    const arriving = arrive({ network, grace: 3000, rooms: ['a', { name: 'b', signal: b.signal }] });
    await becomes(leases, ['a', 'b', 'device']);
    b.abort();
    network.socket.cut();
    await (await arriving).join('a');
    await becomes(leases, ['a', 'device']);
    assert.deepEqual(network.frames('register'), []);
  });

  test('a second address takes over from a silent one', async (t) => {
    const { arrive, leases } = await world(t);
    const ann = await arrive({ network: deaf(), grace: 3000, rooms: ['a'] }, [node.url, node.url.replace('127.0.0.1', 'localhost')]);
    assert.deepEqual([(await ann.join('a')).count, await leases(), ann.errors], [1, ['a', 'device'], []]);
  });

  test('a cancelled connect leaves, and a refused ticket is reported', async (t) => {
    const { arrive, leases } = await world(t);
    const controller = new AbortController();
    const arriving = arrive({ network: deaf(), rooms: ['a'], grace: 0, signal: controller.signal });
    await becomes(leases, ['a', 'device']);
    controller.abort();
    await assert.rejects(arriving, { name: 'AbortError' });
    await becomes(leases, []);
    await assert.rejects(arrive({ rooms: ['a'], getTicket: () => 'bad' }), { code: 'unauthenticated' });
  });

  test('a new device brings its rooms in one request', async (t) => {
    const { arrive, leases, end } = await world(t);
    const ann = await arrive();
    const [a] = await Promise.all([ann.join('a', { name: 'Ann' }), ann.join('b')]);
    const bodies = record(a, 'message', ({ body }) => body);
    ann.network.sent = [];
    await end(ann);
    await becomes(() => ann.states, ['reconnecting', 'connected']);
    assert.deepEqual([ops(ann.network), await leases()], ['join', ['a', 'b', 'device']]);
    await a.send('back');
    await becomes(() => bodies, ['back']);
  });

  test('messages wait for join, but not for ever', async (t) => {
    const { arrive, leases } = await world(t);
    const [sender, network] = [await arrive(), deaf()];
    const arriving = arrive({ network, rooms: ['a', 'b'], grace: 0 });
    await becomes(leases, ['a', 'b', 'device', 'device']);
    for (const room of ['a', 'b']) await sender.send({ room }, room);
    await sender.send({ owner: 'ann' }, 'direct');
    network.socket.resume();
    const ann = await arriving;
    const all = record(ann, 'message', ({ body }) => body);
    await new Promise((resolve) => ann.on('message', resolve));
    const inRoom = record(await ann.join('a'), 'message', ({ body }) => body);
    await becomes(() => [inRoom, all], [['a'], ['direct', 'a', 'b']]);
  });

  test('a slow handshake does not set the grace period', async (t) => {
    const { arrive } = await world(t);
    const network = new Network();
    const beforeAdmission = [];
    network.WebSocket = class extends network.WebSocket {
      emit(name, ...args) {
        if (name === 'open' && network.sockets.length === 1) return setTimeout(() => super.emit(name), 1000);
        if (name === 'message' && JSON.parse(args[0]).rid === 1) beforeAdmission.push(network.sent.at(-1).op);
        return super.emit(name, ...args);
      }
    };
    const ann = await arrive({ network, rooms: ['a'] });
    network.socket.cut();
    await becomes(() => ann.states, ['reconnecting', 'connected']);
    assert.deepEqual(beforeAdmission, ['auth', 'auth']);
  });

  test('a late join reports the refusal of its initial meta', async (t) => {
    const { arrive } = await world(t);
    const ann = await arrive({ rooms: [{ name: 'a', meta: { age: 31 } }] });
    await ann.join('b');
    await ann.join('c');
    await assert.rejects(ann.join('a'), /age/);
    assert.equal((await ann.join('a')).count, 1);
    for (const rooms of ['a', [null]]) await assert.rejects(arrive({ rooms }), /an array of names/);
  });
});
