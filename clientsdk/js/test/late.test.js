// A program whose event loop is late must not blame the node, in virtual time.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { record } from './fixture.js';
import { seed, World } from './virtual.js';

async function setUp(page) {
  const world = new World();
  const me = await world.run(world.program(page)({ rooms: ['lobby'] }));
  const room = await world.run(me.join('lobby'));
  return { world, me, room, socket: world.sockets[0], states: record(me, 'state') };
}

async function untilHeartbeat(world) {
  world.frames.length = 0;
  while (!world.frames.some(({ op }) => op === 'heartbeat')) await world.sleep(50);
}

describe(`a late event loop (SEED=${seed})`, () => {
  for (const ms of [5200, 6000, 12_000, 19_000]) {
    test(`a socket outlasts a block of ${ms} ms with an unread response`, async () => {
      const { world, socket, states } = await setUp();
      socket.node.onHeartbeat = () => ({ waited_ms: 100 });
      await untilHeartbeat(world);

      await world.block(ms);
      await world.sleep(20_000);
      assert.deepEqual([world.sockets.length, states], [1, []]);
    });
  }

  test('a dead node is left although every turn is late', async () => {
    const { world, socket } = await setUp();
    socket.node.silent = true;
    for (let turn = 0; turn < 10; turn++) await world.block(2500);
    assert(socket.closed);
  });

  test('a response that is read late does not delay the next heartbeat', async () => {
    const { world, socket } = await setUp();
    socket.node.onHeartbeat = () => ({ waited_ms: 100 });
    await untilHeartbeat(world);

    await world.block(9000);
    await world.sleep(3000);
    assert.equal(world.frames.filter(({ op }) => op === 'heartbeat').length, 2);
  });

  test('a room skips the events that have waited for a long block', async () => {
    const { world, room, socket } = await setUp();
    const joins = record(room, 'join', ({ owner }) => owner);
    socket.showPeople([{ owner: 'bob' }]);
    socket.showPeople([{ owner: 'bob', left: true }]);

    await world.block(12_000);
    await world.sleep(100);
    socket.showPeople([{ owner: 'cat' }]);
    await world.sleep(100);
    assert.deepEqual([joins, world.sockets.length], [['cat'], 1]);
  });

  for (const [name, page, ms] of [['a page', { tab: new Map() }, 12_000], ['a process', {}, 31_000]]) {
    test(`${name} that has not run for ${ms} ms reconnects`, async () => {
      const { world, socket } = await setUp(page);
      await world.block(ms);
      assert(socket.closed);
    });
  }

  test('a call does not time out with its response unread', async () => {
    const world = new World();
    const me = await world.run(world.program()({ timeout: 1000 }));
    const registered = me.register({});
    while (!world.frames.some(({ op, owner }) => op === 'register' && !owner)) await new Promise(setImmediate);

    await world.block(2000);
    await world.run(registered);
  });

  test('a reconnect dials one node although every turn is late', async () => {
    const world = new World();
    const me = await world.run(world.program()());
    for (const node of world.nodes) node.handshake = 100;
    world.sockets.pop().close();

    for (let turn = 0; turn < 8; turn++) await world.block(3500);
    assert.deepEqual([world.sockets.length, me.state], [1, 'connected']);
  });
});
