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

  test('separate pages wait for slow nodes, also when all reload', async () => {
    const world = new World();
    const tabs = times(size, () => new Map());
    slowDown(world, 7000);
    for (const visit of ['first', 'reload']) {
      const sockets = await socketsPerClient(world, tabs.map((tab) => world.program({ tab })));
      assert(sockets <= 1.5, `${visit}: ${sockets}`);
      await world.sleep(5000);
    }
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
    const me = await world.run(world.program()({ timeout: 120_000 }));
    for (const node of world.nodes) node.accept = (open) => world.after(7000, open);
    world.sockets[0].close();
    await world.sleep(10);
    await world.run(me.register({}));
    assert(world.sockets.length > 1 + world.nodes.length);
  });

  test('a reload returns to its node, and never meets the silent one', async () => {
    const world = new World();
    const tab = new Map();
    await besideSilentNode(world, world.program({ tab }));
    for (let reload = 0; reload < 20; reload++) assert.equal(await socketsPerClient(world, [world.program({ tab })]), 1);
  });

  test('a reload whose own node is silent connects before the old device can expire', async () => {
    const world = Object.assign(new World(), { ttl: 6000 });
    const tab = new Map();
    await world.run(world.program({ tab })());
    assert((await besideSilentNode(world, world.program({ tab }))) < world.ttl / 4);
  });

  for (const [age, grace] of [[0, 3000], [2000, 3000], [0, 1000]]) {
    test(`a reload that knows no node connects within a grace period of ${grace} ms, after loading for ${age} ms`, async () => {
      for (const tab of [undefined, new Map([['rollcall.node', 'ws://retired.test']])]) {
        const world = new World();
        assert(age + (await besideSilentNode(world, world.program({ tab, age }), { grace })) < grace);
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
