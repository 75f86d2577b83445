// How soon a client that only waits for pushes leaves a frozen node, in virtual time.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { seed, World } from './virtual.js';

async function setUp(options, page) {
  const world = new World();
  const me = await world.run(world.program(page)({ owner: undefined, ...options }));
  const probes = () => world.frames.filter(({ op }) => op === 'unwatch').length;
  return { world, me, probes, socket: world.sockets.findLast(({ closed }) => !closed) };
}

const subscriptions = {
  'a view': (me) => me.view('web'),
  'a watch': (me) => me.watch({}, () => {}),
  'a listener for messages': (me) => me.start({}).on('message', () => {}),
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

  test('costs pages, people and idle servers no further probes', async () => {
    for (const [options, page, watches] of [[{}, { tab: new Map() }, true], [{ owner: 'ann' }, {}, true], [{}, {}, false]]) {
      const { world, me, probes } = await setUp(options, page);
      if (watches) me.view('web');
      await world.sleep(60_000);
      assert(probes() <= 4, `${probes()} probes`);
    }
  });
});
