import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { seed, World } from './virtual.js';

/** Connects a device to nodes that let each heartbeat wait for as long as they may, unless respond returns another response. */
async function arrive(ttl, respond = () => undefined) {
  const world = Object.assign(new World(), { ttl });
  const maxWait = Math.min(ttl / 30, 528);
  for (const node of world.nodes) node.onHeartbeat = (frame) => respond(frame) ?? (frame.background && { waited_ms: maxWait });
  const me = await world.run(world.program()());
  const states = [];
  me.on('state', (state) => states.push(state));
  const beats = () => world.frames.filter(({ op }) => op === 'heartbeat');
  return {
    world, me, states, maxWait, beats,
    /** Lets time pass until n heartbeats were sent, and returns their seqs, with a ? for each that asked to wait. */
    async until(n) {
      while (beats().length < n) await world.sleep(maxWait / 2);
      return beats().map(({ seq, background }) => seq + (background ? '?' : '')).join(' ');
    },
  };
}

describe(`background renewals (SEED=${seed})`, () => {
  for (const ttl of [1500, 9000, 120_000]) {
    test(`are sent within a third of a TTL of ${ttl} ms`, async () => {
      const { until, beats, states } = await arrive(ttl);
      assert.deepEqual([await until(4), states], ['1? 2? 3? 4?', []]);
      const sent = beats().map(({ at }) => at);
      for (const i of [1, 2, 3]) assert(sent[i] - sent[i - 1] <= ttl / 3 + 1);
    });
  }

  test('do not ask in a retry, or first on a new socket', async () => {
    const { world, until } = await arrive(9000, ({ seq, background }) => (seq === 2 && background ? { op: 'error', code: 'overloaded' } : undefined));
    assert.equal(await until(4), '1? 2? 2 3?');
    await world.sleep(1000);
    world.sockets[0].close();
    assert.equal(await until(6), '1? 2? 2 3? 4 5?');
  });

  test('do not ask when their timer fires late', async () => {
    const { world, until } = await arrive(9000);
    await until(2);
    const after = world.after.bind(world);
    const delays = [400];
    world.after = (ms, f) => after(ms === 2700 ? ms + (delays.pop() ?? 0) : ms, f);
    assert.equal(await until(4), '1? 2? 3 4?');
  });

  test('allow for the wait in their timeout', async () => {
    const { until, states } = await arrive(9000, ({ background }) => background && { waited_ms: 9000 / 4 + 200 });
    assert.deepEqual([await until(3), states], ['1? 2? 3?', []]);
  });

  test('do not count the wait as a slow link', async () => {
    const { world, until } = await arrive(30_000);
    await until(6);
    await world.sleep(1000);
    for (const node of world.nodes) node.silent = true;
    world.sockets[0].close();
    await world.sleep(2500);
    assert.equal(world.sockets.length, 3); // the head start of a node grows by four round trips
  });

  test('do not delay a leave', async () => {
    const { world, me, until } = await arrive(30_000);
    const lease = await world.run(me.register({}));
    assert.equal(await until(4), '1? 1? 2? 2?');
    const began = world.now;
    await world.run(lease.leave());
    assert.equal(world.now - began, 1);
  });
});
