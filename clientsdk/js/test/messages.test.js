import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { becomes, client, Network, record } from './fixture.js';
import { application, Link } from './link.js';
import { startDev } from './nodes.js';

const [node, tight] = await Promise.all([startDev(), startDev('--mailbox-messages=3', '--max-attempts=1')]);
after(() => Promise.all([node.kill(), tight.kill()]));

const range = (length) => Array.from({ length }, (_, i) => i);
const bodies = (emitter) => record(emitter, 'message', ({ body }) => body);
const reasons = (room) => record(room, 'missed', ({ reason }) => reason);

/** Returns Ann, who is in the lobby, and Bob, who is not. */
async function world(t, { at = node, ticket = false, ...options } = {}) {
  const app = await application(at);
  const login = ticket ? { getTicket: () => app.ticket('ann') } : { ns: app.ns, owner: 'ann' };
  const [ann, bob] = await Promise.all([client(t, at.url, { network: new Link(), ...login, ...options }), client(t, at.url, { ns: app.ns, owner: 'bob' })]);
  const expired = ({ id }) => becomes(async () => (await at.request('GET', `/v1/mailboxes/${ann.id}/messages/${id}?ns=${app.ns}`)).state, 'expired');
  return { app, ann, bob, expired, room: await ann.join('lobby') };
}

/** Returns a network on which each send for which refuse returns a problem gets it, and does not reach the node. */
function refusing(refuse, network = new Network()) {
  network.WebSocket = class extends network.WebSocket {
    send(text) {
      const frame = JSON.parse(text);
      const problem = frame.op === 'send' && refuse(frame);
      if (problem) setImmediate(() => this.emit('message', JSON.stringify({ op: 'error', rid: frame.rid, ...problem })));
      else super.send(text);
    }
  };
  return network;
}

async function reconnect(me, meanwhile) {
  me.network.unplug();
  await becomes(() => me.state, 'reconnecting');
  await meanwhile?.();
  me.network.unplugged = false;
  await becomes(() => me.state, 'connected');
}

describe('an expired message', () => {
  test('is neither handled nor acknowledged after a busy listener', async (t) => {
    const { ann, bob, expired } = await world(t);
    let finish;
    const busy = new Promise((resolve) => (finish = resolve));
    const got = bodies(ann);
    ann.on('message', () => busy);
    await bob.send({ id: ann.id }, 'update');
    const unlock = await bob.send({ id: ann.id }, 'unlock', { ttl: 300 });
    await ann.list(); // the message has arrived
    await expired(unlock);
    await sleep(300);
    finish();
    await bob.send({ id: ann.id }, 'last');
    await becomes(() => got, ['update', 'last']);
    assert.ok(!ann.network.frames('ack').some(({ ids }) => ids.includes(unlock.id)));
  });

  test('is not handled after a sleep, during which the monotonic clock stood still', async (t) => {
    const { ann, bob, room } = await world(t);
    const [missed, direct] = [reasons(room), bodies(await ann.join('other'))];
    await room.send('unlock', { ttl: 600_000 });
    await bob.send({ room: 'other' }, 'arrived');
    await becomes(() => direct, ['arrived']);
    const [os, now] = [process.getBuiltinModule('os'), Date.now];
    const { uptime } = os;
    if (process.platform === 'linux') t.mock.method(os, 'uptime', () => uptime() + 601);
    else t.mock.method(Date, 'now', () => now() + 601_000);
    const got = bodies(room);
    await becomes(() => [got, missed], [[], ['joined', 'dropped']]);
  });

  test('is not handled after the link has held it up', async (t) => {
    const { ann, bob, expired } = await world(t, { network: new Network() });
    const [got, { socket }] = [bodies(ann), ann.network];
    socket.pause();
    await expired(await bob.send({ id: ann.id }, 'unlock', { ttl: 500 }));
    await Promise.all([bob.send({ id: ann.id }, 'last'), sleep(1000)]);
    socket.resume();
    await becomes(() => got, ['last']);
  });

  test('of a room costs no reconnect', async (t) => {
    const { ann, bob, room, expired } = await world(t, { network: new Network() });
    const got = bodies(room);
    ann.network.socket.pause();
    await expired(await bob.send({ room: 'lobby' }, 'brief', { ttl: 500 }));
    await Promise.all([bob.send({ room: 'lobby' }, 'last'), sleep(1000)]);
    ann.network.socket.resume();
    await becomes(() => [got, ann.states], [['last'], []]);
  });

  test('is not handled after it has waited in the socket of a blocked program', async (t) => {
    const { app, ann, bob } = await world(t, { network: new Network() });
    const got = bodies(ann);
    const request = { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: '{"body": "unlock", "ttl_ms": 250}' };
    const post = `fetch('${node.url}/v1/mailboxes/${ann.id}/messages?ns=${app.ns}', ${JSON.stringify(request)})`;
    execFileSync(process.execPath, ['-e', `${post}.then(({ ok }) => setTimeout(() => process.exit(ok ? 0 : 1), 800))`]);
    await bob.send({ id: ann.id }, 'last');
    await becomes(() => got, ['last']);
  });
});

// On a busy machine, a burst blocks the event loop for seconds, so no other test runs beside one.
describe('bursts', () => {
  /** Keeps the client from taking that block for a sleep, after which it would reconnect and send again. */
  const stopClock = (t) => t.mock.timers.enable({ apis: ['Date'], now: Date.now() });

  test('a burst waits for no response, and is sent once', async (t) => {
    stopClock(t);
    const { ann, room } = await world(t, { network: new Network() });
    const got = bodies(room);
    const sent = range(500).map((i) => room.send(i));
    assert.equal(ann.network.frames('send').length, 500);
    await Promise.all(sent);
    await becomes(() => got, range(500));
    assert.equal(ann.network.frames('send').length, 500);
  });
});

test('the event loop gets a turn between listeners that block it', async (t) => {
  const { ann, bob } = await world(t, { network: new Network() });
  await Promise.all(range(5).map((i) => bob.send({ id: ann.id }, i)));
  const arrived = bodies(await ann.join('other'));
  await bob.send({ room: 'other' }, 'last');
  await becomes(() => arrived, ['last']);

  const order = [];
  ann.on('message', ({ body }) => {
    order.push(body);
    if (body === 0) setTimeout(() => order.push('timer'));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 60);
  });
  await becomes(() => order.filter(Number.isInteger), range(5));
  assert.equal(order.at(-1), 4);
  assert.ok(order.includes('timer'));
});

// It runs alone, because its short timeout also applies to connect and join.
test('a message that times out holds up only its own recipient, and only until then', async (t) => {
  const { ann, room } = await world(t, { timeout: 4000, network: refusing(({ body }) => body === 'stuck' && { code: 'overloaded' }) });
  const got = bodies(ann);
  const stuck = assert.rejects(room.send('stuck'), { code: 'timeout' });
  await ann.send({ owner: 'ann' }, 'direct');
  await stuck;
  await room.send('next');
  await becomes(() => got, ['direct', 'next']);
});

describe('the order of sends', { concurrency: true }, () => {
  test('retries, a lost response and a refusal keep it', async (t) => {
    const failing = new Set([0, 1, 7, 8, 30]);
    const network = refusing(({ body }) => failing.delete(body) && { code: 'no_leader' });
    const { room } = await world(t, { network });
    const got = bodies(room);
    const sent = range(40).map((i) => room.send(i, { ttl: i === 2 ? -1 : undefined }));
    network.loseResponseTo = 'send';
    const outcomes = await Promise.allSettled(sent);
    assert.deepEqual(outcomes.flatMap(({ reason }, i) => (reason ? [i, reason.code] : [])), [2, 'invalid_request']);
    await becomes(() => got, range(sent.length).toSpliced(2, 1));
  });

  test('a message whose ttl runs out in an outage rejects alone, and the others lose the wait', async (t) => {
    const frames = [];
    const { ann, bob } = await world(t, { network: refusing((frame) => void frames.push(frame), new Link()) });
    const got = bodies(bob);
    let sent;
    await reconnect(ann, async () => {
      sent = [600_000, 200, undefined].map((ttl, i) => ann.send({ owner: 'bob' }, i, { ttl }));
      await assert.rejects(sent[1], { code: 'timeout', message: /ttl of 200 ms/ });
    });
    await Promise.all([sent[0], sent[2]]);
    await becomes(() => got, [0, 2]);
    assert.deepEqual(frames.map(({ body, after }) => [body, after]), [[0, undefined], [2, frames[0].id]]);
    assert.ok(frames[0].ttl_ms < 599_850);
  });

  test('a room that is refused after a sleep holds up no message', async (t) => {
    const { app, ann, bob } = await world(t);
    const got = bodies(bob);
    ann.network.unplug();
    await app.end(ann);
    Object.assign(ann.network, { refuse: { op: 'join', code: 'quota_exceeded' }, unplugged: false });
    await ann.send({ owner: 'bob' }, 'hello');
    await becomes(() => got, ['hello']);
  });

  test('a rate limit keeps it, and close waits for the burst', async (t) => {
    const { ann, bob, room } = await world(t, { ticket: true });
    const got = bodies(await bob.join('lobby'));
    await Promise.all([...range(130).map((i) => room.send(i)), ann.close()]);
    await becomes(() => got, range(130));
  });

  test('messages wait until the rooms are restored', async (t) => {
    const { app, ann, room } = await world(t);
    const got = bodies(room);
    await reconnect(ann, async () => {
      await app.end(ann);
      for (const i of range(5)) room.send(i);
    });
    await becomes(() => got, range(5));
  });

  test('nothing overtakes a strict message whose listener fails', async (t) => {
    const { ann, bob } = await world(t);
    await Promise.all(['open', 'close'].map((body) => bob.send({ owner: 'ann' }, body, { strict: true })));
    const got = bodies(ann);
    ann.on('message', () => assert.notEqual(got.length, 1));
    await becomes(() => got, ['open', 'open', 'close']);
  });
});

describe('missed', { concurrency: true }, () => {
  test('follows a join and a new membership, but no reconnect', async (t) => {
    const { app, ann, room } = await world(t);
    const [observed, missed, got] = [reasons(await ann.observe('lobby')), reasons(room), bodies(room)];
    await reconnect(ann);
    assert.deepEqual(missed, ['joined']);
    room.on('missed', () => node.request('POST', `/v1/services/lobby/messages?ns=${app.ns}`, { body: 'no hole' }));
    await reconnect(ann, () => app.end(ann));
    await becomes(() => [missed, got, observed], [['joined', 'rejoined'], ['no hole'], []]);
  });

  test('reports once, and only to its room, a message that expired during an outage', async (t) => {
    const { ann, bob, room, expired } = await world(t);
    const [other, missed, got] = [reasons(await ann.join('other')), reasons(room), bodies(ann)];
    for (const to of [{ room: 'lobby' }, { owner: 'ann' }]) {
      await reconnect(ann, async () => expired(await bob.send(to, 'brief', { ttl: 500 })));
      await becomes(() => missed, ['joined', 'dropped']);
    }
    await room.send('last');
    await becomes(() => [got, missed, other], [['last'], ['joined', 'dropped'], ['joined']]);
  });

  const losses = {
    'a full mailbox': { at: tight, count: 4 },
    'a dead letter': { at: tight, count: 1, listener: () => assert.fail() },
    'a message that the client drops for lack of a listener': { count: 101 },
  };
  for (const [name, { at, count, listener }] of Object.entries(losses)) {
    test(`reports ${name}`, async (t) => {
      const { room } = await world(t, { at });
      const missed = reasons(room);
      if (listener) room.on('message', listener);
      await Promise.all(range(count).map((i) => room.send(i)));
      await becomes(() => missed, ['joined', 'dropped']);
    });
  }
});
