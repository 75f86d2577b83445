// Many calls at once.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { after, describe, test } from 'node:test';
import { connectFromEnv } from '@rollcall/client/node';
import { becomes, client, namespace } from './fixture.js';
import { eventually, startDev } from './nodes.js';
import { World } from './virtual.js';

const range = (length) => Array.from({ length }, (_, i) => i);
const ttl = 120_000; // no test waits for it

describe('the waiters of a lock', async () => {
  const node = await startDev();
  after(() => node.kill());

  for (const limit of [1, 3]) {
    test(`keep their order across clients, and share a watch, with a limit of ${limit}`, async (t) => {
      const ns = namespace();
      const [me, other] = [await client(t, node.url, { ns }), await client(t, node.url, { ns })];
      const [order, calls] = [[], []];
      let open;
      const gate = new Promise((resolve) => (open = resolve));
      for (const [by, size] of [[me, 150], [other, 5], [me, 145]]) {
        for (const i of range(size).map((i) => calls.length + i)) calls.push(by.lead('stock/7', () => (order.push(i), gate), { ttl, limit }));
        await becomes(async () => (await me.count('')).leases, calls.length);
      }
      open();
      await Promise.all(calls);

      assert.deepEqual(limit === 1 ? order : order.toSorted((a, b) => a - b), range(300));
      const watches = me.network.frames('watch').filter(({ prefix }) => prefix);
      assert(watches.length < me.network.sockets.length, `${watches.length} watches`);
      assert(me.network.frames('register').length < 5 * 300, `${me.network.frames('register').length} registrations`);
    });
  }

  test('join again when the cluster has forgotten their leases', async (t) => {
    const me = await client(t, node.url, { ns: namespace() });
    const ids = () => new Set(me.network.frames('register').map(({ id }) => id)).size;
    let waiter;
    await me.lead('job', async () => {
      waiter = me.lead('job', () => {}, { ttl, wait: ttl });
      me.network.socket.refuse = { op: 'register', code: 'id_taken', id: await eventually(() => me.network.frames('register')[1].id) };
      await becomes(ids, 3);
    }, { ttl });
    await waiter;
  });
});

describe('a session', () => {
  /** Returns a client whose node takes `cost` ms for each request but a heartbeat. `peak` is the most that it had in flight, by the node's weights. */
  async function setUp(cost = 5) {
    const world = new World();
    world.ttl = 10_000;
    const me = await world.run(world.program()({ owner: undefined, timeout: Infinity }));
    const load = { peak: 0, weight: 0, freeAt: 0 };
    for (const node of world.nodes) {
      const respond = node.respond.bind(node);
      node.respond = (frame) => {
        if (frame.op === 'heartbeat') return respond(frame);
        const weight = frame.op === 'list' ? 64 : 1;
        load.peak = Math.max(load.peak, (load.weight += weight));
        load.freeAt = Math.max(load.freeAt, world.now) + cost;
        world.after(load.freeAt - world.now, () => (load.weight -= weight));
        return { ...respond(frame), alive: [], waited_ms: load.freeAt - world.now };
      };
    }
    return { world, me, load, sent: (op) => world.frames.filter((frame) => frame.op === op) };
  }

  const calls = {
    register: [1100, (me) => me.register({})],
    send: [2000, (me, i) => me.send({ id: `sink-${i % 3}` }, i)],
    list: [100, (me) => me.list()],
  };
  for (const [op, [size, call]] of Object.entries(calls)) {
    test(`leaves capacity for heartbeats during a burst of ${op}`, async () => {
      const { world, me, load, sent } = await setUp(0.1);
      await world.run(Promise.all(range(size).map((i) => call(me, i))));
      assert(load.peak < 1000, `${load.peak} in flight`);
      assert.deepEqual([sent(op).length, world.sockets.length], [size, 1]);
    });
  }

  test('takes each of 1,200 free locks with one request, and releases the first before the last is sent', async () => {
    const { world, me, sent } = await setUp();
    await world.run(Promise.all(range(1200).map((i) => me.lead(`order-${i}`, () => {}))));
    assert.deepEqual([sent('register').length, sent('heartbeat').length, world.sockets.length], [1200, 0, 2]);
    assert(world.frames.findIndex(({ op }) => op === 'leave') < 200);
  });

  test('asks for a turn ahead of the release while the queue is long, and after it when no event comes', async () => {
    const { world, me, sent } = await setUp();
    const finish = await world.run(new Promise((held) => void me.lead('job', () => new Promise(held))));
    for (const node of world.nodes) node.lockState = 'waiting';
    const waiters = range(3).map(() => me.lead('job', () => {}));
    await world.sleep(100);
    assert.equal(sent('watch').length, 1);

    for (const node of world.nodes) node.lockState = 'held';
    const [began, before] = [world.now, world.frames.length];
    finish();
    await world.run(Promise.all(waiters));
    const steps = world.frames.slice(before).filter(({ op }) => op !== 'unwatch').map(({ op, lock_try }) => (lock_try ? 'try' : op));
    assert.deepEqual(steps, ['register', 'leave', 'register', 'leave', 'leave', 'try', 'leave']);
    assert(world.now - began < 100);
  });

  test('ends a call at its wait although the queue moves, and then never sends it', async () => {
    const { world, me, sent } = await setUp();
    const began = world.now;
    const leads = await world.run(Promise.allSettled(range(1000).map((i) => me.lead(`order-${i}`, () => world.now - began, { wait: 1000 }))));
    assert(leads.every(({ value, reason }) => value < 1100 || reason?.code === 'timeout'));

    await world.sleep(10_000);
    assert(sent('register').length < 400, `${sent('register').length} registrations`);
    assert.equal(sent('leave').length, sent('register').length);
  });

  test('keeps taking locks while more calls arrive than the node can serve', async () => {
    const { world, me, sent } = await setUp(); // 100 locks per second
    const leads = [];
    for (let i = 0; i < 400; i++) {
      for (const j of range(8)) leads.push(me.lead(`order-${i}-${j}`, () => {}, { wait: 8000 }).then(() => undefined, (error) => error));
      await world.sleep(40);
    }
    const errors = (await world.run(Promise.all(leads))).filter(Boolean);
    await world.sleep(10_000);

    const served = leads.length - errors.length;
    assert(served > 2000 && sent('register').length < served + 50, `${served} served, with ${sent('register').length} registrations`);
    assert(errors.every(({ code }) => code === 'timeout'));
    assert.equal(errors.filter(({ message }) => message.includes("behind this client's other requests")).length, leads.length - sent('register').length);
  });

  test('fills the free slots of a lock within one poll when no event comes', async () => {
    const { world, me } = await setUp();
    await world.run(me.lead('first', () => {}));
    for (const node of world.nodes) node.lockState = 'waiting';
    let holders = 0;
    for (let i = 0; i < 20; i++) void me.lead('job', () => new Promise(() => holders++), { limit: 20 });
    await world.sleep(2000);

    for (const node of world.nodes) node.lockState = 'held';
    await world.sleep(5500);
    assert.equal(holders, 20);
  });

  test('moves the calls that wait to the next node, in order', async () => {
    const { world, me, sent } = await setUp();
    world.sockets[0].node.silent = true;
    await world.run(Promise.all(range(600).map((i) => me.register({ id: `web-${i}` }))));
    assert.deepEqual(sent('register').slice(-600).map(({ id }) => id), range(600).map((i) => `web-${i}`));
  });

  test('does not blame the node for a response that the program was too busy to read', async () => {
    const { world, me, sent } = await setUp();
    await world.run(new Promise((held) => void me.lead('job', () => new Promise(held))));
    await world.run(new Promise((sending) => {
      for (const node of world.nodes) node.onHeartbeat = () => (sending(), { waited_ms: 1500 }); // it is read after the overdue timers
    }));
    world.now += 1500;
    await world.catchUp();
    await world.sleep(1000);
    assert.deepEqual([sent('heartbeat').length, world.sockets.length], [1, 2]);
  });
});

describe('request', () => {
  /** Starts a fake node that keeps back its responses to /v1/alive until `open` is called, and all of them while it is frozen. */
  async function fakeNode(t) {
    const node = { held: [], connections: 0, frozen: false };
    const gate = new Promise((resolve) => (node.open = resolve));
    const used = new Set();
    const server = createServer(({ url, socket }, response) => {
      if (url !== '/healthz') node.connections = used.add(socket).size;
      if (url.startsWith('/v1/alive')) node.held.push(url);
      if (!node.frozen) void (url.startsWith('/v1/alive') ? gate : Promise.resolve()).then(() => response.end());
    });
    await once(server.on('upgrade', (_, socket) => socket.destroy()).listen(0, '127.0.0.1'), 'listening');
    t.after(() => server.close().closeAllConnections());
    return Object.assign(node, { url: `http://127.0.0.1:${server.address().port}` });
  }

  async function connectTo(t, nodes) {
    const me = await connectFromEnv({ addr: nodes.map(({ url }) => url), token: '', timeout: ttl, onRetry: () => {} });
    t.after(() => me.close());
    return me;
  }

  test('shares 32 connections, which hold up no renewal, release or long poll', async (t) => {
    const node = await fakeNode(t);
    const me = await connectTo(t, [node]);
    const burst = range(500).map(() => me.request('GET', '/v1/alive'));
    await becomes(() => node.held.length, 32);

    await assert.rejects(me.request('GET', '/v1/alive?late', { timeout: 50 }), { code: 'timeout' });
    await me.request('POST', '/v1/leases/web-1/heartbeat');
    await me.request('DELETE', '/v1/leases/web-1?epoch=1');
    burst.push(...range(70).map(() => me.request('GET', '/v1/alive?wait_ms=1000')));
    await becomes(() => node.held.length, 32 + 70);

    node.open();
    await Promise.all(burst);
    assert.equal(node.held.length, 570);
    assert(node.connections <= 32 + 1 + 70, `${node.connections} connections`);
  });

  test('leaves a frozen node, also while it waits for a connection', async (t) => {
    const nodes = [await fakeNode(t), await fakeNode(t)];
    const me = await connectTo(t, nodes);
    for (const node of nodes) node.open();
    await me.request('GET', '/v1/alive');
    const [frozen, other] = nodes.toSorted((a, b) => b.held.length - a.held.length);
    frozen.frozen = true;

    for (let i = 0; i < 32; i++) me.request('POST', '/v1/bans').catch(() => {}); // they cannot be repeated, and keep their connections
    await Promise.all(range(100).map(() => me.request('POST', '/v1/alive')));
    assert.deepEqual([frozen.held.length, other.held.length], [1, 100]);
  });
});
