// A listener's failure holds back the later messages of a program, including those that were pushed ahead.
// SEED repeats the faults of the random test, but not their timing.

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { GiveUp } from '@rollcall/client';
import { becomes, client, namespace, Network } from './fixture.js';
import { startCluster, startDev } from './nodes.js';
import { seed } from './virtual.js';

const node = await startDev();
after(() => node.kill());

const range = (length) => Array.from({ length }, (_, i) => i);

/** Counts the messages that the node has pushed. */
class CountingNetwork extends Network {
  pushes = 0;

  constructor() {
    super();
    const network = this;
    this.WebSocket = class extends this.WebSocket {
      emit(name, ...args) {
        if (name === 'message' && JSON.parse(args[0]).op === 'message') network.pushes++;
        return super.emit(name, ...args);
      }
    };
  }
}

/** Returns a program whose mailbox has the bodies 0 to count - 1. They have all been pushed, and wait for a listener. */
async function backlog(t, count, { nodes = [node], to = { id: 'valve' }, ttl, ...options } = {}) {
  const [ns, urls, network] = [namespace(), nodes.map(({ url }) => url), new CountingNetwork()];
  const [me, sender] = await Promise.all([client(t, urls, { ns, network, ...options }), client(t, urls, { ns, timeout: Infinity })]);
  const reader = options.owner ? me : await me.register({ id: 'valve', ttl });
  const sent = await Promise.all(range(count).map((i) => sender.send(to, i)));
  await becomes(() => network.pushes >= count, true);

  const request = (method, path, body) => nodes[0].request(method, `/v1/mailboxes/${reader.id}${path}?ns=${ns}`, body);
  const pending = async () => (await request('GET', '')).pending;
  return { ns, me, network, reader, sender, sent, request, pending };
}

/** Adds a listener that throws if fails says so, and returns the bodies of all its calls. */
function listen(reader, fails) {
  const calls = [];
  const attempts = new Map();
  reader.on('message', async ({ body }) => {
    calls.push(body);
    attempts.set(body, (attempts.get(body) ?? 0) + 1);
    if (await fails(body, attempts.get(body))) throw new Error('the database is down');
  });
  return calls;
}

function giveUp() {
  throw new GiveUp('no such valve');
}

describe('a failed message', { concurrency: true }, () => {
  const readers = { 'a service': {}, 'a device': { owner: 'valve', id: 'valve', to: { owner: 'valve' } } };
  for (const [name, options] of Object.entries(readers)) {
    test(`holds back the later ones of ${name}, beyond five attempts`, async (t) => {
      const { reader, pending } = await backlog(t, 4, options);
      const calls = listen(reader, (body, attempt) => body === 1 && attempt <= 5);
      await becomes(pending, 0);
      assert.deepEqual(calls, [0, 1, 1, 1, 1, 1, 1, 2, 3]);
    });
  }

  test('holds nothing back for a person', async (t) => {
    const { reader, network, pending } = await backlog(t, 3, { owner: 'ann', to: { owner: 'ann' } });
    const calls = listen(reader, (body, attempt) => body === 0 && attempt === 1);
    await becomes(pending, 0);
    assert.deepEqual([calls, network.frames('rewind')], [[0, 1, 2, 0], []]);
  });

  test('becomes a dead letter at once with GiveUp', async (t) => {
    const { me, reader, request, pending } = await backlog(t, 3);
    const calls = listen(reader, (body) => body === 1 && giveUp());
    await becomes(pending, 0);

    const { messages } = await request('GET', '/dead');
    assert.deepEqual(messages.map(({ body, reason }) => [body, reason]), [[1, 'no such valve']]);
    assert.deepEqual([calls, me.errors.map(({ name }) => name)], [[0, 1, 2], ['GiveUp']]);
  });

  const remedies = {
    'cancels it': ({ ns }, id) => node.request('DELETE', `/v1/owners/valve/messages/${id}?ns=${ns}`),
    'gives it up': ({ request }, id) => request('POST', '/nack', { ids: [id], give_up: true }),
  };
  for (const [name, end] of Object.entries(remedies)) {
    test(`lets the others pass when an operator ${name}, except one that was cancelled meanwhile`, async (t) => {
      const world = await backlog(t, 4, readers['a device']);
      const calls = listen(world.reader, (body) => body === 0);
      await becomes(() => calls.length > 1, true);

      await remedies['cancels it'](world, world.sent[2].id);
      await end(world, world.sent[0].id);
      await becomes(world.pending, 0);
      assert.deepEqual(calls.filter((body) => body > 0), [1, 3]);
    });
  }

  for (const op of ['nack', 'rewind']) {
    test(`keeps its place if the response to the ${op} is lost`, async (t) => {
      const { reader, network, pending } = await backlog(t, 3);
      network.loseResponseTo = op;
      const calls = listen(reader, (body, attempt) => body === 0 && attempt === 1);
      await becomes(pending, 0);
      assert.deepEqual([calls, network.loseResponseTo], [[0, 0, 1, 2], undefined]);
    });
  }

  test('keeps its place while its nack is refused, although a new socket gets all messages', async (t) => {
    const { reader, network, pending } = await backlog(t, 3);
    network.refuse = network.socket.refuse = { op: 'nack', code: 'overloaded' };
    const calls = listen(reader, (body, attempt) => body === 0 && attempt === 1);
    await becomes(() => calls, [0]);

    network.socket.cut();
    await becomes(() => network.pushes >= 6, true);
    assert.deepEqual(calls, [0]);

    network.refuse = network.socket.refuse = undefined;
    await becomes(pending, 0);
    assert.deepEqual(calls, [0, 0, 1, 2]);
  });

  test('keeps its place if the lease expires before its nack', async (t) => {
    const { ns, reader, network, pending } = await backlog(t, 3, { ttl: 1000 });
    network.down = true;
    const calls = listen(reader, (body, attempt) => body === 1 && attempt === 1);
    await becomes(async () => (await node.request('GET', `/v1/alive?ns=${ns}`)).alive, []);

    network.down = false;
    await becomes(pending, 0);
    assert.deepEqual(calls, [0, 1, 1, 2]);
  });
});

test('acks and nacks outlast the timeout, in order', async (t) => {
  const timeout = 4000; // also of connect and register
  const { me, reader, network, request, pending } = await backlog(t, 5, { owner: 'ann', to: { owner: 'ann' }, ttl: 120_000, timeout });
  network.down = true;
  network.socket.cut();
  const calls = listen(reader, (body) => body === 2 && giveUp());
  await becomes(() => calls, range(5));
  await sleep(timeout + 500);

  network.down = false;
  await becomes(pending, 0);
  const receipts = network.sent.filter(({ ids }) => ids).slice(0, 3);
  assert.deepEqual(receipts.map(({ op, ids }) => `${op} ${ids.length}`), ['ack 2', 'nack 1', 'ack 2']);
  assert.deepEqual([(await request('GET', '')).dead, me.errors.filter((error) => !(error instanceof GiveUp))], [1, []]);
});

test('a send without a ttl leaves it to the node, also in a retry', async (t) => {
  const { sender } = await backlog(t, 0);
  sender.network.loseResponseTo = 'send';
  await sender.send({ id: 'valve' }, 'open');
  assert.deepEqual(sender.network.frames('send').slice(0, 2).map((frame) => 'ttl_ms' in frame), [false, false]);
});

test('a failure costs a few pushes, however long the backlog is', async (t) => {
  const [count, failures] = [2000, 20];
  const { reader, network, pending } = await backlog(t, count, { ttl: 120_000 });
  const calls = listen(reader, (body) => body % (count / failures) === 0 && giveUp());
  await becomes(pending, 0);

  assert.deepEqual(calls, range(count));
  const limit = (2 + network.sockets.length) * count + 32 * failures; // a stalled machine costs a socket
  assert(network.pushes <= 1.2 * limit, `got ${network.pushes} pushes, want about ${limit} at most`);
});

describe('a mailbox with more messages than the client keeps', () => {
  const limit = 10_000;

  async function largeBacklog(t, count) {
    const large = await startDev('--mailbox-messages=20000');
    try {
      return await backlog(t, count, { nodes: [large], ttl: 120_000 });
    } finally {
      t.after(() => large.kill()); // after its clients have closed
    }
  }

  test('loses no message', async (t) => {
    const { reader, pending } = await largeBacklog(t, limit + 1);
    const calls = listen(reader, () => false);
    await becomes(pending, 0);
    assert.deepEqual(calls, range(limit + 1));
  });

  test('waits for its acks', async (t) => {
    const { reader, network, sender, pending } = await largeBacklog(t, limit);
    network.refuse = network.socket.refuse = { op: 'ack', code: 'overloaded' };
    const calls = listen(reader, () => false);
    await becomes(() => calls.length, limit);

    const { pushes } = network;
    await sender.send({ id: 'valve' }, limit);
    await becomes(() => network.pushes > pushes, true);
    assert.equal(calls.length, limit);

    network.refuse = network.socket.refuse = undefined;
    await becomes(pending, 0);
    assert.deepEqual(calls, range(limit + 1));
  });
});

test(`random failures, broken sockets and a killed leader keep the order (SEED=${seed})`, async (t) => {
  const nodes = await startCluster({ size: 3, flags: ['--insecure'] });
  t.after(() => Promise.all(nodes.map((node) => node.kill())));
  const [early, count] = [150, 300];
  const { reader, network, sender, request, pending } = await backlog(t, early, { nodes });
  const chance = (percent, ...name) => createHash('sha256').update(`${seed} ${name}`).digest().readUInt32BE() % 100 < percent;

  // Each call must be for the oldest message that has not ended.
  let next = 0;
  const [strays, givenUp] = [[], []];
  listen(reader, async (body, attempt) => {
    if (body !== next) strays.push(`got ${body}, want ${next}`);
    if (chance(3, 'cut', body, attempt)) network.socket.cut();
    if (chance(3, 'lose', body, attempt)) network.loseResponseTo = ['ack', 'nack', 'rewind'][body % 3];
    if (chance(20, 'slow', body, attempt)) await sleep(10);
    if (attempt <= 3 && chance(10, 'fail', body, attempt)) return true;

    next = body + 1;
    if (!chance(3, 'give up', body)) return false;
    givenUp.push(body);
    return giveUp();
  });

  const { leader: leaderID } = await nodes[0].request('GET', '/v1/cluster');
  const leader = nodes.find(({ id }) => id === leaderID);
  for (let body = early; body < count; body++) {
    await sender.send({ id: 'valve' }, body);
    if (body === 200) await leader.kill();
    if (body === 250) await leader.start();
  }

  await becomes(async () => strays.length > 0 || (next === count && (await pending()) === 0), true);
  assert.deepEqual(strays, []);
  await becomes(async () => (await request('GET', '/dead')).messages.map(({ body }) => body), givenUp);
});
