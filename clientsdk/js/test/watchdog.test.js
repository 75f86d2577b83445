// How soon a client that only waits for events leaves a frozen node, in virtual time.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { seed, World } from './virtual.js';

async function setUp(options, page) {
  const world = new World();
  const me = await world.run(world.program(page)({ owner: undefined, ...options }));
  // The first request of a socket is a probe too.
  const probes = () => world.frames.filter(({ op }) => op === 'missed').length - 1;
  return { world, me, probes, socket: world.sockets.findLast(({ closed }) => !closed) };
}

const subscriptions = {
  'a view': (me) => me.view('web'),
  'a watch': (me) => me.watch({}, () => {}),
};

describe(`a frozen node (SEED=${seed})`, () => {
  for (const [name, subscribe] of Object.entries(subscriptions)) {
    test(`is left within 4 s by a server with ${name}`, async () => {
      const { world, me, socket } = await setUp();
      subscribe(me);
      await world.sleep(100_000 + 3000 * world.random());
      assert(!socket.closed);

      socket.node.silent = true;
      await world.sleep(4050);
      assert(socket.closed);
    });
  }

  test('is not suspected while a long frame arrives or leaves', async () => {
    const { world, me, socket } = await setUp();
    me.view('web');
    await world.sleep(100);
    socket.node.silent = true;
    for (let i = 0; i < 15; i++) await world.sleep(1000).then(() => socket.connection.bytesRead++);

    me.send({ id: 'a' }, 'x'.repeat(10_000)).catch(() => {});
    await world.sleep(6000);
    assert(!socket.closed);
  });

  test('costs the next socket no reconnect for the same silence', async () => {
    const { world, me, socket } = await setUp();
    me.view('web');
    await world.sleep(100);
    socket.node.silent = true;
    await world.sleep(4500);

    const next = world.sockets.at(-1);
    next.node.silent = true;
    await world.sleep(4500);
    assert.deepEqual([socket.closed, next.closed], [true, undefined]);
  });

  test('is left within the TTL by a lease that listens for messages', async () => {
    const { world, me, socket } = await setUp();
    me.start({}).on('message', () => {});
    await world.sleep(100_000 + 10_000 * world.random());

    socket.node.silent = true;
    await world.sleep(world.ttl * 0.6);
    assert(socket.closed);
  });

  test('costs a device in Node.js only its heartbeats', async () => {
    const { world, me } = await setUp({ owner: 'valve', background: true });
    me.on('message', () => {});
    await world.sleep(1000);

    world.frames.length = 0;
    await world.sleep(60_000);
    assert.deepEqual(new Set(world.frames.map(({ op }) => op)), new Set(['heartbeat']));
  });

  test('costs pages, people and idle servers no further probes', async () => {
    for (const [options, page, watches] of [[{}, { tab: new Map() }, true], [{ owner: 'ann' }, {}, true], [{}, {}, false]]) {
      const { world, me, probes } = await setUp(options, page);
      if (watches) me.view('web');
      await world.sleep(60_000);
      assert(probes() <= 4, `${probes()} probes`);
    }
  });
});
