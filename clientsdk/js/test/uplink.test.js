// Bursts of sends on links of various rates, in virtual time.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { World } from './virtual.js';

const range = (length) => Array.from({ length }, (_, i) => i);
const padding = 'x'.repeat(1000);

/** Connects a client, and slows its frames down. `delays` has the time that each heartbeat took to reach the node. */
async function device({ kbits, latency = 50, timeout = Infinity }) {
  const world = new World();
  const me = await world.run(world.program()({ timeout }));
  const [socket, delays] = [world.sockets[0], []];
  const send = socket.send.bind(socket);
  let freeAt = 0;
  socket.send = (text) => {
    freeAt = Math.max(freeAt, world.now) + (8 * text.length) / kbits;
    if (JSON.parse(text).op === 'heartbeat') delays.push(freeAt - world.now);
    world.after(freeAt + latency - world.now, () => send(text));
  };
  return { world, me, delays, sent: () => world.frames.filter(({ op }) => op === 'send') };
}

for (const [kbits, recipients] of [[64, 1], [64, 500], [16, 3]]) {
  test(`heartbeats pass a burst to ${recipients} recipients at ${kbits} kbit/s`, async () => {
    const { world, me, delays, sent } = await device({ kbits });
    const recipient = (i) => `sink-${i % recipients}`;
    await world.run(Promise.all(range(500).map((i) => me.send({ id: recipient(i) }, { i, padding }))));

    assert.ok(delays.length > 5 && Math.max(...delays) < 3000, `heartbeats took ${delays} ms`);
    assert.ok(world.now < (1.1 * 500 * 1200 * 8) / kbits, `the burst took ${world.now} ms`);
    assert.equal(sent().length, 500);
    assert.deepEqual(sent().flatMap(({ to, body }) => (to === 'sink-0' ? [body.i] : [])), range(500).filter((i) => recipient(i) === 'sink-0'));
  });
}

for (const latency of [100, 2000]) {
  test(`a burst takes few round trips of ${latency} ms on a fast link`, async () => {
    const { world, me } = await device({ kbits: 1e6, latency });
    await world.sleep(60_000); // the client learns the round trip
    const began = world.now;
    await world.run(Promise.all(range(500).map(() => me.send({ id: 'sink' }, padding))));
    assert.ok(world.now - began < (latency < 1000 ? 5 : 9) * latency, `the burst took ${world.now - began} ms`);
  });
}

test('a burst holds up no other recipient, and what times out while it waits is never sent', async () => {
  const { world, me, sent } = await device({ kbits: 64, timeout: 10_000 });
  const burst = Promise.allSettled(range(500).map(() => me.send({ id: 'sink' }, padding)));
  await world.run(me.send({ id: 'other' }, 'urgent'));

  const stored = (await world.run(burst)).filter(({ status }) => status === 'fulfilled').length;
  await world.run(me.send({ id: 'sink' }, 'last'));
  assert.ok(sent().length < stored + 20, `${sent().length} were sent, and ${stored} confirmed`);
});

test('messages that wait for the link move to the next socket', async () => {
  const { world, me, sent } = await device({ kbits: 64 });
  const burst = Promise.all(range(100).map((i) => me.send({ id: `sink-${i % 50}` }, { i, padding })));
  await world.sleep(1000);
  world.sockets[0].node.silent = true;

  await world.run(burst);
  assert.equal(new Set(sent().map(({ body }) => body.i)).size, 100);
});

test('a message that leaves at once is sent, even if the call takes longer than its ttl', async () => {
  const { world, me, sent } = await device({ kbits: 1e6 });
  let { now } = world;
  Object.defineProperty(world, 'now', { get: () => (now += 2), configurable: true });
  const sending = me.send({ id: 'sink' }, 'brief', { ttl: 1 });
  Object.defineProperty(world, 'now', { value: now, writable: true });

  await world.run(sending);
  assert.deepEqual(sent().map(({ ttl_ms }) => ttl_ms), [1]);
});
