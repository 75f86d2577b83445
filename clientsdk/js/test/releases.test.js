// Releases during an outage, in virtual time.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { seed, World } from './virtual.js';

const hour = 3_600_000;

/** Each takes something with a TTL, and returns a function that lets go of it. */
const holders = {
  'a lease': async (me, ttl) => {
    const lease = await me.register({ ttl });
    return () => lease.leave();
  },
  'a lock': (me, ttl) => new Promise((resolve) => me.lead('job', () => new Promise(resolve), { ttl }).catch(() => {})),
  'a place in a queue': async (me, ttl, world) => {
    const cancel = new AbortController();
    for (const node of world.nodes) node.lockState = 'waiting';
    me.lead('job', assert.fail, { ttl, signal: cancel.signal }).catch(() => {});
    await new Promise((resolve) => world.after(100, resolve));
    return () => cancel.abort();
  },
};

async function setUp(ttl) {
  const world = new World();
  world.ttl = ttl;
  const me = await world.run(world.program()({ owner: undefined, ttl: undefined }));
  return { world, me, sent: (op) => world.frames.filter((frame) => frame.op === op) };
}

describe(`a release (SEED=${seed})`, () => {
  for (const [name, take] of Object.entries(holders)) {
    for (const ttl of [1000, 10_000]) {
      test(`of ${name} with a TTL of ${ttl} ms arrives soon after an outage`, async () => {
        const { world, me, sent } = await setUp(ttl);
        const letGo = await world.run(take(me, ttl, world));
        world.setDown(true);
        letGo()?.catch(() => {});
        await world.sleep(20 * ttl);

        world.setDown(false);
        await world.sleep(ttl / 4);
        assert.equal(sent('leave').length, 1);
      });
    }

    test(`of ${name} is given up after a day`, async () => {
      for (const [hours, releases] of [[23, 1], [25, 0]]) {
        const { world, me, sent } = await setUp(10_000);
        const letGo = await world.run(take(me, 10_000, world));
        world.setDown(true);
        letGo()?.catch(() => {});
        await world.sleep(5000);
        world.now += hours * hour;
        await world.catchUp();

        world.setDown(false);
        await world.sleep(10_000);
        assert.equal(sent('leave').length, releases);
      }
    });
  }

  test('is not needed for a request that no node has seen', async () => {
    const { world, me, sent } = await setUp(10_000);
    world.setDown(true);
    await assert.rejects(world.run(me.lead('job', assert.fail, { wait: 100 })), { code: 'timeout' });

    world.setDown(false);
    await world.sleep(10_000);
    assert.deepEqual([sent('register'), sent('leave')], [[], []]);
  });

  test('follows a registration whose response was lost', async () => {
    const { world, me, sent } = await setUp(10_000);
    await world.run(me.lead('other', () => {}));
    for (const node of world.nodes) node.silent = true;
    await assert.rejects(world.run(me.lead('job', assert.fail, { wait: 100 })), { code: 'timeout' });
    world.setDown(true);
    await world.sleep(60_000);

    for (const node of world.nodes) node.silent = false;
    world.setDown(false);
    await world.sleep(2500);
    assert.match(sent('leave').at(-1).id, /^job:/);
  });

  test('is awaited by close', async () => {
    const { world, me, sent } = await setUp(10_000);
    const lease = await world.run(me.register({}));
    for (const node of world.nodes) node.silent = true;
    void lease.leave();
    await world.run(me.close());
    assert(world.now - sent('leave')[0].at >= 2000);
  });
});
