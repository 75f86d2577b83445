// The schedule of renewals in Node.js, in virtual time.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { describe, test } from 'node:test';
import { seed, World } from './virtual.js';

const ttl = 10_000;
const quorumTimeout = 1900; // how long a node without a leader holds a request

/** Returns a client that has just renewed its lease or lock at the first node. With a url, that is a proxy, which leads to world.backend. */
async function setUp(kind, url) {
  const world = Object.assign(new World(), { ttl });
  if (url) world.route = () => world.backend;
  world.backend = world.nodes[0];
  const me = await world.run(world.program()({ owner: undefined, ttl: undefined }, url && [url]));
  me.on('error', () => {});

  const holder = { lost: false };
  if (kind === 'lease') await world.run(me.register({ id: 'web-1' }));
  else me.lead('job', ({ signal }) => once(signal, 'abort')).catch(() => (holder.lost = true));
  await world.sleep(100);

  const dials = world.sockets.length;
  const renewals = [];
  for (const node of world.nodes) node.onHeartbeat = () => void renewals.push(world.now);
  return { world, holder, renewals, dials: () => world.sockets.length - dials };
}

function freeze(node) {
  node.silent = true;
}

/** The node admits sockets, and refuses their heartbeats. */
function loseLeader(node) {
  node.onHeartbeat = () => ({ op: 'error', code: 'no_leader', retryable: true, waited_ms: quorumTimeout });
}

describe(`behind a proxy (SEED=${seed})`, () => {
  // Until the given time, the proxy passes every new socket to the failed node.
  for (const [kind, fail, until, end] of [['lease', freeze, 9400, ttl], ['lock', freeze, 7000, 7500], ['lock', loseLeader, 6800, 7500]]) {
    test(`a ${kind} keeps trying until its end, after ${fail.name}`, async () => {
      const { world, holder, renewals } = await setUp(kind, 'ws://proxy.test');
      fail(world.backend);
      await world.sleep(until - world.now);
      world.backend = world.nodes[1];
      await world.sleep(ttl);

      assert(renewals[0] < end, `renewed after ${renewals[0]} ms, want less than ${end}`);
      assert(!holder.lost);
    });
  }

  test('a lease leaves a node without a leader sooner as its end nears', async () => {
    const { world } = await setUp('lease', 'ws://proxy.test');
    loseLeader(world.backend);
    await world.sleep(ttl - world.now);

    const [, , second] = world.sockets;
    assert(second.closedAt - second.at < quorumTimeout * 0.7, `the second socket was kept for ${second.closedAt - second.at} ms, want a third of the time left`);
  });

  test('a slow handshake wins although further ones have begun beside it', async () => {
    const { world, renewals, dials } = await setUp('lease', 'ws://proxy.test');
    freeze(world.backend);
    world.backend = Object.assign(world.nodes[1], { handshake: 3000 });
    await world.sleep(ttl - world.now);

    assert(dials() > 1 && renewals.length > 0, `${dials()} dials and ${renewals.length} renewals, want several and one`);
    assert.equal(world.sockets.filter(({ closed }) => !closed).length, 1);
  });

  test('30 s without a quorum cost a lease few sockets', async () => {
    const clients = 100;
    let sockets = 0;
    for (let i = 0; i < clients; i++) {
      const { world, dials } = await setUp('lease', 'ws://proxy.test');
      for (let draws = 0; draws < 5 * i; draws++) world.random(); // every world begins with the same jitter
      await world.sleep((i / clients) * (ttl / 3));
      loseLeader(world.backend);
      await world.sleep(30_000);
      sockets += dials();
    }
    const unhurried = 9.5;
    assert(sockets / clients <= 1.2 * unhurried, `${sockets / clients} sockets per client, want at most a fifth more than ${unhurried}`);
  });

  test('a pending TLS handshake keeps its head start', async () => {
    const { world } = await setUp('lease', 'wss://proxy.test');
    freeze(world.backend);
    await world.sleep(ttl - world.now);

    const times = world.sockets.slice(1).map(({ at }) => at);
    const gaps = times.slice(1).map((at, i) => at - times[i]);
    assert(gaps.length > 0 && gaps.every((gap) => gap >= 1500), `the dials were ${gaps} ms apart, want 1500`);
  });
});

describe(`with the nodes' addresses (SEED=${seed})`, () => {
  test('a lock survives a leader whose disk hangs for 3.3 s', async () => {
    const { world, holder } = await setUp('lock');
    await world.sleep(ttl / 3 - 200);
    const order = (node) => (world.nodes.indexOf(node) + 1) % world.nodes.length;
    const leader = world.nodes[order(world.sockets.at(-1).node)]; // the client tries it next
    world.nodes.forEach(loseLeader);
    await world.sleep(3300);
    for (const node of world.nodes) if (node !== leader) node.onHeartbeat = () => ({});

    await world.sleep(ttl);
    assert(!holder.lost);
  });

  test('a lock survives commits that suddenly take longer than its tries wait', async () => {
    const { world, holder } = await setUp('lock');
    for (const node of world.nodes) node.onHeartbeat = () => ({ waited_ms: 1600 });
    await world.sleep(6 * ttl);
    assert(!holder.lost);
  });

  test('a healthy lease opens no further socket', async () => {
    const { world, renewals, dials } = await setUp('lease');
    await world.sleep(6 * ttl);
    assert.deepEqual([dials(), renewals.length], [0, 20]);
  });
});
