// What the client costs its program: the objects and frames of an arrival, the timers of idle people, and the size of the bundle.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, test } from 'node:test';
import { gzipSync } from 'node:zlib';
import { RollcallError } from '@rollcall/client';
import { client, namespace, Network } from './fixture.js';
import { startDev } from './nodes.js';
import { seed, World } from './virtual.js';

const maxBundle = 31_000; // bytes, gzipped

const arrive = async (connect) => (await connect({ rooms: ['lobby'] })).join('lobby');

describe(`in virtual time (SEED=${seed})`, () => {
  test('an arrival builds no error, no AbortController and few timers', async () => {
    const world = new World();
    const connect = world.program();
    await world.run(arrive(connect));

    world.built.timers = world.built.errors = 0;
    await world.run(arrive(connect));
    await world.sleep(2000);

    const { timers, ...others } = world.built;
    assert.deepEqual(others, { errors: 0, controllers: 0 });
    assert(timers <= 11, `${timers} timers`);
  });

  for (const [name, rooms, trips] of [['connect and join', undefined, [['missed', 'register'], ['register', 'watch']]], ['the option rooms', ['lobby'], [['missed', 'join', 'watch']]]]) {
    test(`after the handshake, a room's list takes ${trips.length} round trips with ${name}`, async () => {
      const world = new World();
      await world.run(world.program()({ rooms }).then((me) => me.join('lobby')));

      // A response takes one tick of the virtual clock, so the frames of a round trip have the same time.
      const times = [...new Set(world.frames.map(({ at }) => at))];
      assert.deepEqual(times.map((time) => world.frames.filter(({ at }) => at === time).map(({ op }) => op)), trips);
      assert.equal(world.now, times[0] + trips.length);
    });
  }

  test('an idle person sends only heartbeats, and sets few timers', async () => {
    const world = new World();
    const connect = world.program();
    const people = 20;
    await world.run(Promise.all(Array.from({ length: people }, () => arrive(connect))));

    world.built.timers = world.built.errors = world.frames.length = 0;
    await world.sleep(60_000);

    assert.deepEqual(new Set(world.frames.map(({ op }) => op)), new Set(['heartbeat']));
    assert.equal(world.built.errors, 0);
    assert(world.built.timers <= 20 * people, `${world.built.timers / people} timers per person`);
  });
});

test('an arrival is three frames in one write, on sockets of one class', async (t) => {
  const node = await startDev();
  t.after(() => node.kill());
  const network = new Network();
  const writes = [];
  network.WebSocket = class extends network.WebSocket {
    constructor(...args) {
      super(...args);
      this.on('upgrade', ({ socket }) => writes.push(t.mock.method(socket, '_writev').mock));
    }
  };

  // With a grace period of its own, a client does not wait for its admission, however slow the handshake is.
  const options = { network, ns: namespace(), owner: 'ann', rooms: ['lobby'], grace: 3000, ttl: 600_000 };
  await (await client(t, node.url, options)).join('lobby');
  assert.deepEqual([network.sent.map(({ op }) => op), writes[0].callCount()], [['missed', 'join', 'watch'], 1]);

  await client(t, node.url, options);
  assert.equal(network.sockets[0].constructor, network.sockets[1].constructor);
});

test('the bundle is small, and keeps the names of its classes', () => {
  const { length } = gzipSync(readFileSync(new URL(import.meta.resolve('@rollcall/client'))));
  assert(length <= maxBundle, `dist/rollcall.js has ${length} bytes gzipped: every page loads it, so move what only servers need to src/node`);
  assert.equal(RollcallError.name, 'RollcallError');
});
