import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { seed, World } from './virtual.js';

const size = 150;
const times = (n, f) => Array.from({ length: n }, f);

/** Makes the nodes need ms for the whole crowd. */
function slowDown(world, ms) {
  for (const node of world.nodes) node.handshake = (ms * world.nodes.length) / size;
}

async function socketsPerClient(world, connects) {
  world.sockets.length = 0;
  await world.run(Promise.all(connects.map((connect) => connect())));
  return world.sockets.length / connects.length;
}

/** Returns how long connect takes if the first node that it dials is silent. */
async function besideSilentNode(world, connect, options) {
  world.sockets.length = 0;
  const began = world.now;
  world.after(0, () => (world.sockets[0].node.silent = true));
  await world.run(connect(options));
  return world.now - began;
}

describe(`racing the nodes (SEED=${seed})`, () => {
  test('a busy process opens one socket', async () => {
    const world = new World();
    assert.equal(await socketsPerClient(world, [world.program({ turn: 2500 })]), 1);
  });

  test('a process dials at most 100 sockets in a turn of its event loop', async () => {
    const world = new World();
    await socketsPerClient(world, Array(size).fill(world.program()));
    assert(world.sockets[100].at > world.sockets[0].at);
  });

  test('the clients of a process wait while a slow node admits the others', async () => {
    const world = new World();
    slowDown(world, 20_000);
    assert.equal(await socketsPerClient(world, Array(size).fill(world.program())), 1);
  });

  test('new tabs wait for slow nodes', async () => {
    const world = new World();
    slowDown(world, 7000);
    const sockets = await socketsPerClient(world, times(size, () => world.program({ tab: new Map() })));
    assert(sockets <= 1.5, `${sockets}`);
  });

  test('a new tab passes a silent node within 4.5 s', async () => {
    const world = new World();
    assert((await besideSilentNode(world, world.program({ tab: new Map() }))) < 4500);
  });

  test('the clients of a dead node pass a slow one within a third of the TTL', async () => {
    const world = Object.assign(new World(), { ttl: 9000 });
    const clients = await world.run(Promise.all(Array(size).fill(world.program()).map((connect) => connect())));
    const [dead, slow] = world.nodes;
    dead.silent = true;
    slow.handshake = 400;
    for (const socket of world.sockets) if (socket.node === dead) socket.close();
    await world.sleep(world.ttl / 3);
    assert.equal(clients.filter(({ state }) => state !== 'connected').length, 0);
  });

  test('admissions of other clients do not keep a lost handshake of a reconnect alive', async () => {
    const world = Object.assign(new World(), { ttl: 9000 });
    world.nodes.length = 1;
    await world.run(Promise.all(Array(size).fill(world.program()).map((connect) => connect())));
    world.nodes[0].handshake = 400;
    for (const socket of world.sockets.splice(0)) socket.close();
    await world.sleep(world.ttl / 2);
    assert(world.sockets.length > size);
  });

  test('a lock does not wait while a slow node admits the other clients', async () => {
    const world = new World();
    const connect = world.program();
    const me = await world.run(connect());
    slowDown(world, 15_000);
    for (let i = 0; i < size; i++) connect();
    await world.sleep(100);
    world.sockets.length = 0;
    for (const node of world.nodes) node.accept = () => {}; // the lock never gets its turn
    me.lead('job', () => {}).catch(() => {});
    await world.sleep(850);
    assert(world.sockets.length > 1);
  });

  test('a socket that has opened gets more time for its credential', async () => {
    const world = new World();
    slowDown(world, 1400 * (size / 3));
    world.after(1000, () => {
      const [socket] = world.sockets;
      const send = socket.send.bind(socket);
      socket.send = (text) => world.after(1000, () => send(text));
    });
    assert.equal(await socketsPerClient(world, [world.program()]), 1);
  });

  test('a handshake that timed out gets more time', async () => {
    const world = new World();
    world.nodes.length = 1;
    const me = await world.run(world.program()({ timeout: 120_000 }));
    for (const node of world.nodes) node.accept = (open) => world.after(7000, open);
    world.sockets[0].close();
    await world.sleep(10);
    await world.run(me.register({}));
    assert(world.sockets.length > 1 + world.nodes.length);
  });

  test('pages that reconnect keep their places in the queues, and dial one other node at a time', async () => {
    const world = new World();
    const pages = await world.run(Promise.all(times(40, () => world.program({ tab: new Map() })())));
    // A proxy admits one socket per second and node, in the order of the dials, even if the page has abandoned it.
    for (const node of world.nodes) {
      let freeAt = world.now;
      node.accept = (open) => world.after((freeAt = Math.max(freeAt, world.now) + 1000) - world.now, open);
    }
    for (const socket of world.sockets.splice(0)) socket.close();

    await world.sleep(4000);
    assert(world.sockets.filter(({ closed }) => !closed).length <= 2 * pages.length);
    const queues = world.nodes.map((node) => world.sockets.slice(0, pages.length).filter((socket) => socket.node === node).length);
    await world.sleep(15_500);
    assert(world.sockets.length <= 5 * pages.length, `${world.sockets.length} dials`);
    const tooFarBack = queues.reduce((sum, length) => sum + Math.max(0, length - 19), 0);
    assert(pages.filter(({ state }) => state !== 'connected').length <= tooFarBack);
  });

  for (const [silent, ms] of [[1, 2000], [2, 3500]]) {
    test(`a reconnect passes ${silent} silent nodes within ${ms} ms`, async () => {
      const world = new World();
      const me = await world.run(world.program()());
      const [socket] = world.sockets;
      for (let i = 1; i <= silent; i++) world.nodes[(world.nodes.indexOf(socket.node) + i) % world.nodes.length].silent = true;
      socket.close();
      await world.sleep(ms);
      assert.equal(me.state, 'connected');
    });
  }

  test('a reconnect dials a node again whose handshake was lost', async () => {
    const world = new World();
    const me = await world.run(world.program()());
    for (const node of world.nodes) node.silent = true;
    world.sockets[0].close();
    await world.sleep(1000);
    world.sockets[1].node.silent = false;
    await world.sleep(world.ttl);
    assert.equal(me.state, 'connected');
  });

  test('a reload returns to its node, and never meets the silent one', async () => {
    const world = new World();
    const tab = new Map();
    await besideSilentNode(world, world.program({ tab }));
    for (let reload = 0; reload < 20; reload++) assert.equal(await socketsPerClient(world, [world.program({ tab })]), 1);
  });

  for (const [fault, inject] of Object.entries({
    'is silent': (node) => (node.silent = true),
    'is slow': (node) => (node.handshake = 4000),
    'opens the socket late and then hangs': (node, world) => Object.assign(node, { silent: true, accept: (open) => world.after(1300, open) }),
  })) {
    test(`a reload connects within the grace period if its node ${fault}, and the next is silent`, async () => {
      const world = new World();
      const tab = new Map();
      await world.run(world.program({ tab })());
      const [{ node }] = world.sockets;
      inject(node, world);
      world.nodes[(world.nodes.indexOf(node) + 1) % world.nodes.length].silent = true;
      const began = world.now;
      await world.run(world.program({ tab })());
      assert(world.now - began < 3000);
    });
  }

  for (const [age, grace] of [[0, 3000], [2000, 3000], [0, 1000]]) {
    test(`a reload that knows no node connects within a grace period of ${grace} ms, after loading for ${age} ms`, async () => {
      for (const tab of [undefined, new Map(), new Map([['rollcall.node', 'ws://retired.test']])]) {
        const world = new World();
        assert(age + (await besideSilentNode(world, world.program({ tab, age, navigation: 'reload' }), { grace })) < grace);
      }
    });
  }

  test('a new tab passes a silent node within a short timeout', async () => {
    const world = new World();
    await besideSilentNode(world, world.program({ tab: new Map() }), { timeout: 2000 });
  });

  test('later clients of the process do not keep a lost handshake waiting', async () => {
    const world = new World();
    const connect = world.program();
    world.after(10, () => (world.sockets[0].node.silent = false));
    for (let ms = 20; ms < 5000; ms += 20) world.after(ms, connect);
    assert((await besideSilentNode(world, connect)) < 3000);
  });
});
